/**
 * Reads the Raft log of a stopped manager into a store, and creates a new log for a single-manager
 * cluster.
 */

import { createNodeKey } from "../../io/cluster/certificates.ts";
import { createManagerAuthority } from "../../io/cluster/external-authority.ts";
import type { LogCipher } from "../../io/raft-log/cipher.ts";
import { openDataKeyCipher } from "../../io/raft-log/data-key-cipher.ts";
import { openRaftLog } from "../../io/raft-log/raft-log.ts";
import type { RaftLog } from "../../io/raft-log/segmented-log.ts";
import { assert, present } from "../../lib/assert.ts";
import type { Clock } from "../../lib/clock.ts";
import { errorMessage } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Random } from "../../lib/random.ts";
import { runToCompletion } from "../../lib/steps.ts";
import { issueNodeCertificate } from "../../manager/admission.ts";
import { requireCluster } from "../../manager/common/lookup.ts";
import { makeSoleManager, type SurvivingManager } from "../../manager/control/one-manager.ts";
import { correctRestoredRows, type RestoredHosts } from "../../manager/control/restored-rows.ts";
import { updateCluster } from "../../manager/control/swarm.ts";
import { encodeSnapshotInSteps } from "../../manager/encode-snapshot.ts";
import type { ControlFeature } from "../../manager/hooks.ts";
import { hooksOf } from "../../manager/hooks.ts";
import { loadSnapshot } from "../../manager/raft-node.ts";
import type { ClusterSpec } from "../../model/cluster.ts";
import type { SavedState } from "../../raft/types.ts";
import { createStore } from "../../store/store.ts";
import type { ActionGroup, Store, View } from "../../store/types.ts";
import { decodeBody } from "../../wire/codec.ts";
import { requireLogFiles } from "../open-manager.ts";
import type { SwarmFiles, SwarmState } from "../swarm-state.ts";

/** A cluster's rows and the Raft term in which they were saved. */
export interface SavedCluster {
  readonly store: Store;
  readonly term: number;
  /** Set if the rows come from a backup, and not from this manager's own log. */
  readonly hosts?: RestoredHosts;
  readonly rebuild?: Rebuild | undefined;
}
/** Returns the writes that remove all nodes from a backup, and prepare it for new ones. */
export type Rebuild = (view: View) => readonly ActionGroup[];
interface Dependencies {
  readonly features: readonly ControlFeature[];
  readonly files: SwarmFiles;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
}

/**
 * Reads the whole log of `raftId` into a store. Entries that this manager did not know to be
 * committed are included, because the lost leader may have acknowledged them to a client.
 */
export async function readManagerLog(
  raftId: string,
  { features, files, log }: Pick<Dependencies, "features" | "files" | "log">,
): Promise<SavedCluster> {
  const directory = files.raftDirectory(raftId);
  await requireLogFiles(directory);
  const cipher = await openDataKeyCipher(files.keyFile);
  return await withLog(directory, cipher, log, async (storage) =>
    replayManagerLog(await storage.load(), features),
  );
}

export function replayManagerLog(
  { snapshot, entries, hardState }: SavedState,
  features: Dependencies["features"],
): SavedCluster {
  const store = createStore(features);
  if (snapshot !== null) loadSnapshot(store, snapshot);
  for (const entry of entries) {
    if (entry.index <= store.view().index) continue;
    if (entry.kind === "normal") store.apply(entry.index, decodeBody(entry.data));
    else store.skip(entry.index);
  }
  return { store, term: hardState.term };
}

/**
 * Makes this node the only manager of the cluster in `savedCluster`. It writes a certificate, a new
 * log for `state.raftId`, and finally `state`, so a crash before that last step leaves the node in
 * its previous cluster. The Raft ID is new, so a lost manager that is still running cannot
 * communicate with this one.
 */
export async function initializeAsOnlyManager(
  savedCluster: SavedCluster,
  state: SwarmState & { readonly raftId: string },
  spec: Partial<ClusterSpec>,
  { files, clock, random, log }: Dependencies,
): Promise<void> {
  const firstLog = createOnlyManagerLog(savedCluster, state, spec, { clock, random });
  const cluster = requireCluster(savedCluster.store.view());
  const { csrPem, keyPem } = await createNodeKey();
  const saved = await files.load();
  const authority = createManagerAuthority(() =>
    present(saved?.identity, "this node's certificate"),
  );
  const certificatePem = await issueNodeCertificate(
    ...([cluster, state.nodeId, "manager", csrPem, authority, clock] as const),
  );
  await files.saveIdentity({ caPem: cluster.rootCa.certificatePem, certificatePem, keyPem });
  const keys = await openDataKeyCipher(files.keyFile);
  const { keyFilePath, keyIds, current } = keys;
  // The old log may still need the previous key. Hide that key from the new log, which would
  // otherwise delete it.
  const cipher: LogCipher = {
    keyFilePath,
    keyIds,
    current,
    previous: null,
    ensureSaved: () => keys.ensureSaved(),
    rotate: () => keys.rotate(),
    deletePreviousKey: () => keys.deletePreviousKey(),
  };
  await withLog(files.raftDirectory(state.raftId), cipher, log, async (storage) => {
    await storage.load();
    await storage.save(firstLog);
  });
  await files.saveState(state);
}

/** Changes the rows in the store for a swarm with one manager, and returns that manager's first log. */
export function createOnlyManagerLog(
  savedCluster: SavedCluster,
  state: SurvivingManager,
  spec: Partial<ClusterSpec>,
  { clock, random }: Pick<Dependencies, "clock" | "random">,
): SavedState {
  const { store, term, hosts, rebuild } = savedCluster;
  const write = (group: ActionGroup): void => {
    if (group.length === 0) return;
    const body = { proposalId: random.id(), at: clock.now(), groups: [group] };
    const [result] = store.apply(store.view().index + 1, body).results;
    assert(result?.ok === true, "rows that were just read have not changed");
  };
  if (hosts !== undefined) write(correctRestoredRows(store.view(), hosts, clock.now()));
  for (const group of rebuild?.(store.view()) ?? []) write(group);
  const recovered = store.view();
  write([
    ...makeSoleManager(recovered, state),
    ...hooksOf(recovered, "controllers").flatMap((hooks) => hooks.afterRecovery?.(recovered) ?? []),
  ]);
  const { meta, spec: currentSpec } = requireCluster(store.view());
  const noRotation = { workerToken: false, managerToken: false, unlockKey: false };
  write(
    updateCluster(
      store.view(),
      meta.version,
      { ...currentSpec, ...spec },
      noRotation,
      random,
      null,
    ),
  );
  const { index } = store.view();
  const membership = {
    voters: [state.raftId],
    outgoing: [],
    learners: [],
    learnersNext: [],
    autoLeave: false,
  };
  return {
    hardState: { term, vote: null, commit: index },
    snapshot: { index, term, membership, data: runToCompletion(encodeSnapshotInSteps(store)) },
    entries: [],
  };
}

async function withLog<T>(
  directory: string,
  cipher: LogCipher,
  log: Log,
  work: (storage: RaftLog) => Promise<T>,
): Promise<T> {
  const storage = await openRaftLog({ directory, log, cipher });
  try {
    return await work(storage);
  } finally {
    await storage.close().catch((error: unknown) => {
      log.warn({ directory, error: errorMessage(error) }, "closing a raft log failed");
    });
  }
}
