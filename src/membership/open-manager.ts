/** Opens what a manager is made of on this machine: its log, its Raft, its transport, its store. */
import { mkdir, readdir } from "node:fs/promises";
import { createManagerAuthority } from "../io/cluster/external-authority.ts";
import type { TlsIdentity } from "../io/cluster/listener.ts";
import type { NodeKeyFile } from "../io/cluster/node-key-file.ts";
import { probeHost } from "../io/cluster/probe-host.ts";
import { openDataKeyCipher } from "../io/raft-log/data-key-cipher.ts";
import { openRaftLog } from "../io/raft-log/raft-log.ts";
import { lostLogRemedy } from "../io/raft-log/recovery.ts";
import { checkByCertificate } from "../io/raft-transport/identity.ts";
import { scaledLimits } from "../io/raft-transport/limits.ts";
import {
  createRaftTransport,
  type Dial,
  type RaftTransport,
} from "../io/raft-transport/raft-transport.ts";
import type { Clock } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Random } from "../lib/random.ts";
import type { Timeouts } from "../lib/timeouts.ts";
import type { ManagerContext } from "../manager/admission.ts";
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

/** Entries between snapshots while the log holds some that are under an old data key, or were written before encryption. */
const coverIntervalEntries = 100;

export interface OpenedManager {
  readonly manager: Manager;
  readonly transport: RaftTransport;
  /** Gives the log a new data key. Rejects while the change before this one is not finished. */
  rotateDataKey(): Promise<void>;
  stop(): Promise<void>;
}
export interface OpenManagerOptions {
  readonly directory: string;
  /** Holds the data keys that the log is encrypted with. */
  readonly keyFile: NodeKeyFile;
  readonly raftId: string;
  /** Found a cluster of one: only with an empty directory. */
  readonly founding: boolean;
  /** The log was made before: its files must be there. */
  readonly begun: boolean;
  readonly dial: Dial;
  readonly dialRelay: ManagerContext["dialRelay"];
  readonly identity: () => TlsIdentity;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly onFatal: (error: Error) => void;
  readonly timeouts: Timeouts;
}

/** Opens the log and wires the manager; `manager.start()` sets it going. Throws naming the file when the log is damaged. */
export async function openManager(options: OpenManagerOptions): Promise<OpenedManager> {
  const { directory, raftId, clock, random, log, timeouts } = options;
  await mkdir(directory, { recursive: true, mode: 0o700 });
  if (options.begun && !options.founding) await refuseLostLog(directory);
  const cipher = await openDataKeyCipher(options.keyFile);
  const store = createStore();
  const specOf = (): ClusterSpec => {
    const [cluster] = store.view().table("clusters").all();
    return cluster?.spec ?? defaultClusterSpec;
  };
  const oldSnapshotsMax = (): number => specOf().keepOldSnapshots;
  const storage = await openRaftLog({ directory, log, cipher, oldSnapshotsMax });
  /** A leader keeps this manager's rows up to date. */
  let hasLeader = (): boolean => false;
  const mayNotBe = checkByCertificate((nodeId, peer) =>
    peerRejectionReason(store.view(), hasLeader(), nodeId, peer),
  );
  const transport = createRaftTransport(
    raftId,
    options.dial,
    log,
    scaledLimits(timeouts),
    mayNotBe,
  );
  try {
    let saved = await storage.load();
    if (options.founding && saved.hardState.term === 0) {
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
      // Only a voter notices in time that its leader is one no more.
      return leader !== null && membership.voters.includes(id);
    };
    const raft = createRaftNode({
      core,
      snapshot: saved.snapshot,
      storage,
      transport,
      store,
      clock,
      random,
      log,
      timeouts,
      // Once all sockets were read, and all timers and finished syncs served.
      endOfTurn: setImmediate,
      snapshotPolicy: () => {
        const spec = specOf();
        // Entries under an old data key keep that key alive: they are covered soon.
        const stale = storage.staleThrough();
        const isDue = stale !== null && stale <= store.view().index;
        return {
          interval: isDue
            ? Math.min(spec.snapshotInterval, coverIntervalEntries)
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

/** Refuses the directory of a log that was taken away. A log without records is one that was made just before a crash: it never voted. */
export async function refuseLostLog(directory: string): Promise<void> {
  const names = await readdir(directory).catch(() => [] as string[]);
  if (names.some((name) => /^(segment|snapshot)-/.test(name))) return;
  throw failure(
    "internal",
    `opening the raft log: ${directory} is empty, though this manager has run before; to go on without its votes and entries could undo what the cluster acknowledged. ${lostLogRemedy}`,
  );
}
