/** `halocksmith/store`: the interface for custom stores. `storeConformance()` in `halocksmith/testing` checks an implementation. */

import { preloadInJest } from '../util/lazy.js'

export type { Clock, Timer } from '../util/time/clock.js'
export type { RecordBackend, RecordReservation, RecordWrite, StoredRecord } from './engine/records/backend.js'
export { createRecordStore, type RecordStoreOptions } from './engine/records/record-store.js'
export type {
  CachedResult,
  ClaimRecord,
  ClaimReply,
  ClaimRequest,
  DowngradeReply,
  Grant,
  GuardRecord,
  GuardRow,
  HolderRecord,
  HolderUpdate,
  LockStore,
  OwnerBinding,
  ReleaseOptions,
  ReleaseReply,
  RenewReply,
  ReplaceReply,
  ReplaceRequest,
  SessionListener,
  StoreFilter,
  StoreSnapshot,
  WaiterRecord,
} from './store.js'
export { OptionFailure, SPARE_TOKENS, StoreFailure, type StoreFailureKind } from './store.js'

preloadInJest()
