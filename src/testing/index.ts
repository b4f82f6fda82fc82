/**
 * `halocksmith/testing`: a store with fault injection and a fake clock, for testing applications, and conformance suites for custom stores
 * and client adapters.
 */

export type { ConformanceCase } from './conformance/case.js'
export { type ClientHarness, type ClientUnderTest, clientConformance } from './conformance/client/suite.js'
export { type StoreHarness, type StoreUnderTest, storeConformance } from './conformance/store/suite.js'
export { FakeClock } from './fake-clock.js'
export { TestStore } from './test-store.js'
