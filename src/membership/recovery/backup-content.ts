/**
 * The content of a swarm backup: all rows, including the root certificate, keys, secrets and
 * tokens, and the ID of the manager that took it.
 */

import { failure } from "../../lib/errors.ts";
import type { Steps } from "../../lib/steps.ts";
import { requireCluster } from "../../manager/common/lookup.ts";
import { otherManagers } from "../../manager/control/one-manager.ts";
import { encodeSnapshotInSteps } from "../../manager/encode-snapshot.ts";
import { createStore } from "../../store/store.ts";
import type { Feature, Store } from "../../store/types.ts";
import { decode, decodeStore, encodeWithBytesInSteps } from "../../wire/codec.ts";

/**
 * @limit Services and the swarm: State in a swarm backup, in bytes. The backup fails.
 *
 * Node.js reads files of up to 2 GiB.
 */
export const backupBytesMax: number = 2_000 * 1024 * 1024;

export interface BackupContent {
  readonly store: Store;
  /** The Raft term at the time of the backup. */
  readonly term: number;
  /** The manager that took the backup. The node that restores it takes that manager's place. */
  readonly nodeId: string;
  readonly release: string;
  readonly takenAtMs: number;
  /** False if the swarm had no leader, in which case the newest entries may be missing. */
  readonly isCurrent: boolean;
}

/** The summary of a backup that is shown to the user. */
export interface BackupSummary {
  readonly TakenAt: string;
  readonly Release: string;
  readonly Current: boolean;
  readonly ClusterID: string;
  readonly RootDigest: string;
  readonly Autolock: boolean;
  readonly Index: number;
  readonly Node: string;
  readonly OtherManagers: readonly string[];
  readonly Nodes: number;
  readonly Services: number;
  readonly Networks: number;
  readonly Secrets: number;
  readonly Configs: number;
}

export function* encodeBackup({ store, ...metadata }: BackupContent): Steps<Uint8Array> {
  const state = yield* encodeSnapshotInSteps(store);
  const content = yield* encodeWithBytesInSteps(metadata, "state", state);
  if (content.length <= backupBytesMax) return content;
  throw failure(
    "failed-precondition",
    `taking a backup: the swarm's state has ${content.length} bytes, and at most ${backupBytesMax} can be restored; lower the swarm's task history limit`,
  );
}

/**
 * Decodes a backup's content. Throws ShoalError("invalid") if it was not produced by
 * `encodeBackup`.
 */
export function decodeBackup(bytes: Uint8Array, features: readonly Feature[]): BackupContent {
  const value = decode(bytes, "a backup") as Partial<Record<string, unknown>> | null;
  const { state, term, nodeId, release, takenAtMs, isCurrent } = value ?? {};
  if (
    !(state instanceof Uint8Array && typeof term === "number" && typeof nodeId === "string") ||
    !(typeof release === "string" && typeof takenAtMs === "number")
  ) {
    throw failure("invalid", "reading a backup: it does not hold the state of a swarm");
  }
  const store = createStore(features);
  store.load(decodeStore(state));
  requireCluster(store.view());
  return { store, term, nodeId, release, takenAtMs, isCurrent: isCurrent === true };
}

export function summarizeBackup(bytes: Uint8Array): BackupSummary {
  const { store, nodeId, release, takenAtMs, isCurrent } = decodeBackup(bytes, []);
  const view = store.view();
  const { id, rootCa, spec } = requireCluster(view);
  const nodeName = (nodeId: string) =>
    view.table("nodes").get(nodeId)?.description?.hostname ?? nodeId;
  return {
    TakenAt: new Date(takenAtMs).toISOString(),
    Release: release,
    Current: isCurrent,
    ClusterID: id,
    RootDigest: rootCa.digest,
    Autolock: spec.autoLockManagers,
    Index: view.index,
    Node: nodeName(nodeId),
    OtherManagers: otherManagers(view, nodeId).map((node) => nodeName(node.id)),
    Nodes: view.table("nodes").size,
    Services: view.table("services").size,
    Networks: view.table("networks").size,
    Secrets: view.table("secrets").size,
    Configs: view.table("configs").size,
  };
}

/** Returns the unlock key at the time of the backup. Throws `not-found` if autolock was off. */
export function readUnlockKey(bytes: Uint8Array): string {
  const { spec, unlockKey } = requireCluster(decodeBackup(bytes, []).store.view());
  if (spec.autoLockManagers && unlockKey) return unlockKey;
  throw failure(
    "not-found",
    "the backup has no unlock key, because autolock was off when it was taken; use a later backup, or restore this one",
  );
}
