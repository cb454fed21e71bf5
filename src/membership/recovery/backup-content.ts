/** The content of a swarm's backup: all rows, which hold its root certificate, keys, secrets and tokens, and who took it. */

import { failure } from "../../lib/errors.ts";
import type { Steps } from "../../lib/steps.ts";
import { otherManagers } from "../../manager/control/one-manager.ts";
import { requireCluster } from "../../manager/control/swarm.ts";
import { saveInSteps } from "../../store/pinned-reads.ts";
import { createStore } from "../../store/store.ts";
import type { Store } from "../../store/types.ts";
import { decode, decodeStore, encode, encodeStoreInSteps } from "../../wire/codec.ts";

/** Most bytes of a content, as of a snapshot that managers send each other. */
export const backupBytesMax: number = 512 * 1024 * 1024;

export interface BackupContent {
  readonly store: Store;
  /** Of the Raft log that the rows are of. */
  readonly term: number;
  /** The manager that took it; who restores it takes its place. */
  readonly nodeId: string;
  readonly release: string;
  readonly takenAtMs: number;
  /** False: the swarm had no leader, and the manager may have lacked the newest entries. */
  readonly isCurrent: boolean;
}

/** Plain facts about a backup, for its user. */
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

export function* encodeBackup({ store, ...about }: BackupContent): Steps<Uint8Array> {
  return encode({ ...about, state: yield* encodeStoreInSteps(yield* saveInSteps(store)) });
}

/** Throws ShoalError("invalid") when the bytes are not what encodeBackup() makes. */
export function decodeBackup(bytes: Uint8Array): BackupContent {
  const value = decode(bytes, "a backup") as Partial<Record<string, unknown>> | null;
  const { state, term, nodeId, release, takenAtMs, isCurrent } = value ?? {};
  if (
    !(state instanceof Uint8Array && typeof term === "number" && typeof nodeId === "string") ||
    !(typeof release === "string" && typeof takenAtMs === "number")
  ) {
    throw failure("invalid", "reading a backup: it does not hold the state of a swarm");
  }
  const store = createStore();
  store.load(decodeStore(state));
  requireCluster(store.view());
  return { store, term, nodeId, release, takenAtMs, isCurrent: isCurrent === true };
}

export function summaryOf(bytes: Uint8Array): BackupSummary {
  const { store, nodeId, release, takenAtMs, isCurrent } = decodeBackup(bytes);
  const view = store.view();
  const { id, rootCa, spec } = requireCluster(view);
  const nameOf = (nodeId: string) =>
    view.table("nodes").get(nodeId)?.description?.hostname ?? nodeId;
  return {
    TakenAt: new Date(takenAtMs).toISOString(),
    Release: release,
    Current: isCurrent,
    ClusterID: id,
    RootDigest: rootCa.digest,
    Autolock: spec.autoLockManagers,
    Index: view.index,
    Node: nameOf(nodeId),
    OtherManagers: otherManagers(view, nodeId).map((node) => nameOf(node.id)),
    Nodes: view.table("nodes").size,
    Services: view.table("services").size,
    Networks: view.table("networks").size,
    Secrets: view.table("secrets").size,
    Configs: view.table("configs").size,
  };
}
