/** Connects the production code of the feature `builds` to simulated nodes, like daemon/open-builds.ts. */
import { join } from "node:path";
import type { Duplex } from "node:stream";
import type { BuildHost } from "../../src/features/builds/backend/source-images.ts";
import { BuildLogs } from "../../src/features/builds/node/build-logs.ts";
import { serveManager } from "../../src/features/builds/node/serve.ts";
import { type Clock, sleep } from "../../src/lib/clock.ts";
import { failure } from "../../src/lib/errors.ts";
import { silentLog } from "../../src/lib/log.ts";
import { createBuilder } from "./builder.ts";
import { createConnection } from "./connection.ts";
import type { ImageDaemon } from "./image-daemon.ts";
import type { SimImages } from "./images.ts";

const latencyMs = 2;
/** After a loss, data is sent again for longer than a build waits for a silent peer. */
const retransmission = { intervalMs: 1_000, countMax: 30 } as const;

/** `clock` keeps running after a crash of the daemon. */
export function createBuildHost(images: SimImages, clock: Clock): BuildHost {
  const { cluster, node, dataRoot } = images.daemon;
  const fail = (fields: object, text: string) =>
    cluster.world.fail(`${text}: ${(fields as { error?: Error }).error?.stack}`);
  const log = { ...silentLog, error: fail };
  return {
    ownId: () => node.machine.nodeId,
    buildLogs: new BuildLogs(join(dataRoot, "build-logs"), clock, log),
    async connect({ clusterAddress }) {
      const own = images.daemon;
      const other = await own.peers.dial(clusterAddress);
      const isLinked = () =>
        own.process.alive &&
        other.process.alive &&
        node.reaches(other.node) &&
        other.node.reaches(node);
      const [[near, nearRelay], [far, farRelay]] = [createConnection(), createConnection()];
      relay(nearRelay, farRelay, isLinked, clock);
      relay(farRelay, nearRelay, isLinked, clock);
      void serveManager({ ...describeNode(other), log }, far);
      return near;
    },
    findImage: (name, platform) => images.daemon.peers.findByName(name, platform),
    listRegistryHosts: () => [],
    pullImage: ({ name }) => Promise.reject(failure("unavailable", `no registry has ${name}`)),
    clock,
    log,
  };
}

function describeNode(daemon: ImageDaemon): Omit<Parameters<typeof serveManager>[0], "log"> {
  const { node, store, client, clock, peers, housekeeping, dataRoot, readSpace } = daemon;
  const listAddresses = (nodeIds: readonly string[]) => {
    const nodes = node.machine.manager?.store.view().table("nodes");
    const named = nodeIds.flatMap((id) => nodes?.get(id)?.clusterAddress ?? []);
    return [...new Set([...named, ...peers.listManagers()])];
  };
  return {
    images: store,
    client,
    clock,
    builder: createBuilder(daemon),
    buildLogs: new BuildLogs(join(dataRoot, "build-logs"), clock, silentLog),
    cacheMounts: housekeeping.cacheMounts,
    platform: { os: "linux", architecture: "amd64", variant: "" },
    capabilities: { cpus: 4, cgroupVersion: "2" },
    readDisk: readSpace,
    makeRoom: readSpace,
    watchRemovals: () => () => {},
    needsRelay: () => false,
    findPeers: (id, nodeIds, signal) => peers.on(() => listAddresses(nodeIds))(id, signal),
  };
}

/** Passes on data in order, while the two daemons reach each other. */
function relay(from: Duplex, to: Duplex, isLinked: () => boolean, clock: Clock): void {
  let isOpen = Promise.resolve(true);
  const deliver = async (write: () => void) => {
    await sleep(clock, latencyMs);
    for (let count = 0; !isLinked(); count++) {
      if (count === retransmission.countMax) return false;
      await sleep(clock, retransmission.intervalMs);
    }
    write();
    return true;
  };
  const send = (write: () => void) => {
    isOpen = isOpen.then((wasOpen) => wasOpen && deliver(write));
  };
  from.on("data", (chunk: Buffer) => send(() => to.write(chunk)));
  from.on("end", () => send(() => to.end()));
}
