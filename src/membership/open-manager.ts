/** Opens and wires the components of a manager: its log, Raft node, transport and store. */
import { readdir } from "node:fs/promises";
import { createManagerAuthority } from "../io/cluster/external-authority.ts";
import type { TlsIdentity } from "../io/cluster/listener.ts";
import type { NodeKeyFile } from "../io/cluster/node-key-file.ts";
import { probeHost } from "../io/cluster/probe-host.ts";
import { isDiskUnwritable } from "../io/files/disk-full.ts";
import { makeDirectories } from "../io/files/make-directories.ts";
import { openDataKeyCipher } from "../io/raft-log/data-key-cipher.ts";
import { openRecoveringRaftLog } from "../io/raft-log/raft-log.ts";
import { lostLogRemedy } from "../io/raft-log/recovery.ts";
import { createCertificateValidator } from "../io/raft-transport/identity.ts";
import { scaledLimits } from "../io/raft-transport/limits.ts";
import {
  createRaftTransport,
  type Dial,
  type RaftTransport,
} from "../io/raft-transport/raft-transport.ts";
import type { Clock } from "../lib/clock.ts";
import { errorMessage, failure } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import type { Timeouts } from "../lib/timeouts.ts";
import type { ManagerContext } from "../manager/admission.ts";
import type { ControlFeature } from "../manager/hooks.ts";
import { deferEntriesMax, electionTicks, heartbeatTicks } from "../manager/limits.ts";
import { createManager, type Manager } from "../manager/manager.ts";
import { peerRejectionReason } from "../manager/raft-identity.ts";
import { createRaftNode, peerAddresses } from "../manager/raft-node.ts";
import type { ClusterSpec } from "../model/cluster.ts";
import { defaultClusterSpec } from "../model/defaults.ts";
import { bootstrap } from "../raft/bootstrap.ts";
import { createRaft } from "../raft/core.ts";
import { RAFT_DEFAULTS } from "../raft/limits.ts";
import { createStore } from "../store/store.ts";
import { watchForOutdatedLog } from "./outdated-log.ts";

/**
 * The snapshot interval, in entries, while the log has entries that use an old data key or are not
 * encrypted.
 */
const rekeySnapshotInterval = 100;

export interface OpenedManager {
  readonly manager: Manager;
  readonly transport: RaftTransport;
  /** Rotates the log's data key. Rejects if the previous rotation has not finished. */
  rotateDataKey(): Promise<void>;
  stop(): Promise<void>;
}
export interface OpenManagerOptions {
  readonly features: readonly ControlFeature[];
  readonly directory: string;
  /** The file with the data keys that encrypt the log. */
  readonly keyFile: NodeKeyFile;
  readonly raftId: string;
  /**
   * Whether to bootstrap a new single-manager cluster. This takes effect only if the log is empty.
   */
  readonly isNewCluster: boolean;
  /** Whether the log was created earlier, in which case its files must exist. */
  readonly hasExistingLog: boolean;
  readonly dial: Dial;
  readonly dialRelay: ManagerContext["dialRelay"];
  /** Returns the `host:port` at which this node reaches the manager that advertises `address`. */
  readonly routeTo: (address: string) => string;
  readonly identity: () => TlsIdentity;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly onFatal: (error: Error) => void;
  /** Called once if the log has lost entries that this manager had acknowledged. */
  readonly onOutdatedLog: () => void;
  readonly timeouts: Timeouts;
}

/**
 * Opens the log and creates the manager, which runs after `manager.start()`. Throws an error that
 * names the file if the log is corrupt, and ShoalError("unavailable") if there is no log yet and the
 * disk cannot take one.
 */
export async function openManager(options: OpenManagerOptions): Promise<OpenedManager> {
  try {
    return await assembleManager(options);
  } catch (error) {
    if (!isDiskUnwritable(error)) throw error;
    throw failure(
      "unavailable",
      `creating the raft log in ${options.directory}: ${errorMessage(error)}; free space on that disk`,
      error,
    );
  }
}

async function assembleManager(options: OpenManagerOptions): Promise<OpenedManager> {
  const { directory, raftId, clock, random, log, timeouts } = options;
  await makeDirectories(directory, 0o700);
  if (options.hasExistingLog && !options.isNewCluster) await requireLogFiles(directory);
  const cipher = await openDataKeyCipher(options.keyFile);
  const store = createStore(options.features);
  const currentSpec = (): ClusterSpec => {
    const [cluster] = store.view().table("clusters").all();
    return cluster?.spec ?? defaultClusterSpec;
  };
  const oldSnapshotsMax = (): number => currentSpec().keepOldSnapshots;
  const storage = await openRecoveringRaftLog({ directory, log, cipher, oldSnapshotsMax, clock });
  /** Whether there is a leader, which keeps this manager's rows up to date. */
  let hasLeader = (): boolean => false;
  const validatePeer = createCertificateValidator((nodeId, peer) =>
    peerRejectionReason(store.view(), hasLeader(), nodeId, peer),
  );
  const transport = createRaftTransport(
    raftId,
    options.dial,
    log,
    scaledLimits(timeouts),
    validatePeer,
  );
  try {
    let saved = await storage.load();
    if (options.isNewCluster && saved.hardState.term === 0) {
      saved = bootstrap(raftId);
      await storage.save(saved);
    }
    const core = createRaft(
      {
        ...RAFT_DEFAULTS,
        id: raftId,
        electionTicks,
        heartbeatTicks,
        deferEntriesMax,
        asyncStorageWrites: true,
        random,
      },
      saved,
    );
    hasLeader = () => {
      const { leader, id, membership } = core.status();
      // Only voters detect a lost leader promptly, and a log that has failed receives no entries.
      return leader !== null && membership.voters.includes(id) && storage.writeError() === null;
    };
    const raft = createRaftNode({
      core,
      snapshot: saved.snapshot,
      storage,
      transport: watchForOutdatedLog(
        transport,
        () => core.status().lastIndex,
        options.onOutdatedLog,
      ),
      store,
      clock,
      random,
      log,
      timeouts,
      probeHost: (address, timeoutMs) => probeHost(options.routeTo(address), timeoutMs),
      // setImmediate runs after all socket reads, timers and completed syncs of this turn.
      endOfTurn: setImmediate,
      snapshotPolicy: () => {
        const spec = currentSpec();
        // Entries that use an old data key prevent its removal, so take a snapshot sooner.
        const lastOldKeyIndex = storage.lastIndexWithOldKey();
        const needsRekeySnapshot =
          lastOldKeyIndex !== null && lastOldKeyIndex <= store.view().index;
        return {
          interval: needsRekeySnapshot
            ? Math.min(spec.snapshotInterval, rekeySnapshotInterval)
            : spec.snapshotInterval,
          keep: spec.logEntriesForSlowFollowers,
        };
      },
      onFatal: options.onFatal,
    });
    store.watch((committed) => {
      if (committed.changes.some((change) => change.table === "nodes")) {
        transport.setPeers(peerAddresses(store));
      }
    });
    if (saved.snapshot !== null) transport.setPeers(peerAddresses(store));
    const manager = createManager({
      store,
      raft,
      clock,
      random,
      log,
      timeouts,
      dialRelay: options.dialRelay,
      authority: createManagerAuthority(options.identity),
      probeHost,
    });
    return {
      manager,
      transport,
      rotateDataKey: () => storage.rotateKey(),
      async stop() {
        await manager.stop();
        transport.close();
      },
    };
  } catch (error) {
    transport.close();
    await storage.close();
    throw error;
  }
}

/**
 * Throws if the log's files have been removed. A log without records is accepted, because it was
 * created just before a crash and never voted.
 */
export async function requireLogFiles(directory: string): Promise<void> {
  const names = await readdir(directory).catch(() => [] as string[]);
  if (names.some((name) => /^(segment|snapshot)-/.test(name))) return;
  throw failure(
    "internal",
    `opening the raft log: ${directory} is empty, though this manager has run before; continuing without its votes and entries could undo what the cluster acknowledged. ${lostLogRemedy}`,
  );
}
