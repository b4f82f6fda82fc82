/** `halocksmith/memory`: an in-memory store for a single process, such as a test. Also re-exports `halocksmith/store`. */

export * from './store/index.js'
export { MemoryStore, type MemoryStoreOptions } from './store/memory/memory-store.js'
