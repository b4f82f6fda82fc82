/**
 * `halocksmith/testing`: a store that loses locks and connections when a test says so, and a clock that a test moves. For authors of stores
 * and client adapters it has conformance tests.
 */

export type { ConformanceCase } from './case.js'
export { type ClientHarness, type ClientUnderTest, clientConformance } from './client-conformance.js'
export { FakeClock } from './fake-clock.js'
export { type StoreHarness, type StoreUnderTest, storeConformance } from './store-conformance.js'
export { TestStore } from './test-store.js'
