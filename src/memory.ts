/** `halocksmith/memory`: a store for one process, such as a test. It also exports `halocksmith/store`. */

export * from './store/index.js'
export { MemoryStore, type MemoryStoreOptions } from './store/memory/memory-store.js'
