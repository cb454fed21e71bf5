/**
 * A manager in the simulator. It runs the production Raft core, driver, store and manager on a
 * simulated disk, clock and network.
 */

import { controlFeatures } from "../src/features/control-features.ts";
import { silentLog } from "../src/lib/log.ts";
import type { Timeouts } from "../src/lib/timeouts.ts";
import { deferEntriesMax, electionTicks, heartbeatTicks } from "../src/manager/limits.ts";
import { createManager, type Manager } from "../src/manager/manager.ts";
import { createRaftNode, type RaftNode } from "../src/manager/raft-node.ts";
import { bootstrap } from "../src/raft/bootstrap.ts";
import { createRaft } from "../src/raft/core.ts";
import { RAFT_DEFAULTS } from "../src/raft/limits.ts";
import type { PeerId } from "../src/raft/types.ts";
import { createStore } from "../src/store/store.ts";
import type { Store } from "../src/store/types.ts";
import type { CertificateAuthority } from "../src/wire/authority.ts";
import { clusterPaths } from "../src/wire/session.ts";
import type { SafetyChecker } from "./checkers/safety.ts";
import type { SimDisk } from "./disk.ts";
import type { SimNetwork } from "./network.ts";
import type { SimRandom } from "./random.ts";
import type { Process, World } from "./world.ts";

export interface ManagerHostOptions {
  readonly world: World;
  readonly network: SimNetwork;
  readonly random: SimRandom;
  readonly disk: SimDisk;
  readonly safety: SafetyChecker;
  readonly process: Process;
  readonly timeouts: Timeouts;
  readonly host: string;
  readonly raftId: PeerId;
  readonly founding: boolean;
  readonly isPowered: (host: string) => boolean;
  /**
   * The number of entries between snapshots, and the number kept after compaction. Both are small
   * so that a run takes many snapshots.
   */
  readonly snapshots: { readonly interval: number; readonly keep: number };
  readonly onFatal: (error: Error) => void;
}
export interface SimManager {
  readonly manager: Manager;
  readonly raft: RaftNode;
  readonly store: Store;
  readonly raftId: PeerId;
}

/** The simulator issues no certificates. Nodes join by writing the same rows as a real join. */
const noAuthority: CertificateAuthority = {
  createRoot: () => Promise.reject(new Error("the simulator does not issue certificates")),
  sign: () => Promise.reject(new Error("the simulator does not issue certificates")),
  crossSign: () => Promise.reject(new Error("the simulator does not issue certificates")),
  verifyExternalCa: () => Promise.reject(new Error("the simulator does not issue certificates")),
  readRoot() {
    throw new Error("the simulator does not issue certificates");
  },
};

/** Creates a manager from the contents of its disk, without starting it. */
export async function openManager(options: ManagerHostOptions): Promise<SimManager> {
  const { world, network, disk, process, host, raftId, safety, random, timeouts } = options;
  const clock = world.clock(process);
  const storage = disk.open(process);
  let saved = await storage.load();
  if (options.founding && disk.isEmpty) {
    saved = bootstrap(raftId);
    await storage.save(saved);
  }
  const store = withSafetyChecks(createStore(controlFeatures), host, safety);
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
  const probeHost = async (address: string): Promise<boolean> => {
    const target = address.replace(/:\d+$/, "");
    return options.isPowered(target) && network.isReachable(host, target);
  };
  const raft = createRaftNode({
    probeHost,
    core,
    snapshot: saved.snapshot,
    storage,
    transport: network.transport(raftId, host, process),
    store,
    clock,
    random,
    log: silentLog,
    timeouts,
    endOfTurn: (work) => {
      world.schedule(world.now(), `${host}:turn`, work, process);
    },
    snapshotPolicy: () => options.snapshots,
    onFatal: options.onFatal,
  });
  const manager = createManager({
    store,
    raft,
    clock,
    random,
    log: silentLog,
    timeouts,
    authority: noAuthority,
    probeHost,
    dialRelay: (address) =>
      network.connect(process, host, address.replace(/:\d+$/, ""), clusterPaths.relay),
  });
  return { manager, raft, store, raftId };
}

/** Wraps the store so that the safety checker sees each applied entry. */
function withSafetyChecks(store: Store, host: string, safety: SafetyChecker): Store {
  return {
    view: () => store.view(),
    apply(index, body) {
      const committed = store.apply(index, body);
      safety.applied(host, index, body, committed, store);
      return committed;
    },
    skip(index) {
      store.skip(index);
      safety.skipped(host, index);
    },
    watch: (observe) => store.watch(observe),
    save: () => store.save(),
    load(snapshot) {
      store.load(snapshot);
      safety.checkDigest(host, store);
    },
    pin: () => store.pin(),
    *prepareLoad(snapshot) {
      const load = yield* store.prepareLoad(snapshot);
      return () => {
        load();
        safety.checkDigest(host, store);
      };
    },
    digest: () => store.digest(),
  };
}
