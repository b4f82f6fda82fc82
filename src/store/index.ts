/** `halocksmith/store`: the interface that a store of your own implements. The conformance suite in `halocksmith/testing` checks it. */

export type { Clock, Timer } from '../util/time/clock.js'
export type {
  CachedResult as SectionOutcome,
  ClaimRecord,
  ClaimReply,
  ClaimRequest,
  DowngradeReply,
  Grant,
  GuardRow,
  HolderRecord,
  HolderUpdate as Successor,
  LockStore,
  OwnerBinding as Life,
  ReleaseOptions,
  ReleaseReply,
  RenewReply,
  SessionListener,
  StoreFilter,
  StoreSnapshot as StoreOverview,
  WaiterRecord,
} from './store.js'
export { OptionFailure, SPARE_TOKENS, StoreFailure, type StoreFailureKind } from './store.js'
