/**
 * `halocksmith/testing`: a store that loses locks and connections when a test says so, and a clock that a test moves. For authors of stores
 * and client adapters it has conformance tests.
 */

export type { ConformanceCase } from './conformance/case.js'
export { type ClientHarness, type ClientUnderTest, clientConformance } from './conformance/client/suite.js'
export { type StoreHarness, type StoreUnderTest, storeConformance } from './conformance/store/suite.js'
export { FakeClock } from './fake-clock.js'
export { TestStore } from './test-store.js'
