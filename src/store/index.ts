/** `halocksmith/store`: the interface that a store of your own implements. The conformance suite in `halocksmith/testing` checks it. */

export type { Clock, Timer } from '../util/clock.js'
export type {
  ClaimRecord,
  ClaimReply,
  ClaimRequest,
  DowngradeReply,
  Grant,
  GuardRow,
  HolderRecord,
  Life,
  LockStore,
  ReleaseOptions,
  ReleaseReply,
  RenewReply,
  SectionOutcome,
  SessionListener,
  StoreFilter,
  StoreOverview,
  Successor,
  WaiterRecord,
} from './store.js'
export { OptionFailure, SPARE_TOKENS, StoreFailure, type StoreFailureKind } from './store.js'
