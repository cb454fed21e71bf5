/** For tests: a swarm of plain arrays behind the API. It decides nothing; tests set what it holds and read what it was asked. */

import type { Backend } from "../../backend/backend.ts";
import type { LogsQuery } from "../../backend/logs.ts";
import { failure } from "../../lib/errors.ts";
import { fullCgroupSupport } from "../../model/cgroup-support.ts";
import { fakeBuilds } from "./fake-builds.ts";
import { fakeCluster } from "./fake-cluster.ts";
import { fakeControl, fakeExecs, fakeFiles } from "./fake-containers.ts";
import { fakeImages } from "./fake-images.ts";
import { fakeRegistry } from "./fake-registry.ts";
import { ids, now, type World } from "./fake-world.ts";

/** A backend over the world; later changes of the world show. */
export function fakeBackend(world: World): Backend {
  const did = (name: string, value: unknown) => world.calls.push({ name, value });
  const streamed = <T>(held: readonly T[], follow: boolean, signal: AbortSignal) =>
    followed(world, held, follow, signal);
  const logs = (query: LogsQuery) => {
    did("logs", { ...query, signal: undefined });
    return streamed(world.logLines, query.follow, query.signal);
  };

  const container = (reference: string) => {
    const found = world.containers.find(
      ({ id, name }) => id.startsWith(reference) || name === reference,
    );
    if (found === undefined) throw failure("not-found", `No such container: ${reference}`);
    return found;
  };

  return {
    dashboard: { link: async () => "http://192.0.2.1:8080/#link", signOutAll: async () => {} },
    system: {
      info: async () => ({
        id: "6IBQ:ZULJ",
        hostname: "m1",
        version: "0.1.0",
        gitCommit: "abcdef0",
        builtAt: "2026-11-20T00:00:00Z",
        kernelVersion: "6.18.0",
        osVersion: "12",
        operatingSystem: "Debian GNU/Linux 12 (bookworm)",
        architecture: "x86_64",
        cpus: 2,
        processors: "0-1",
        memoryNodes: "0",
        fileSystem: "extfs",
        memoryBytes: 8 * 1024 ** 3,
        dataRoot: "/var/lib/shoal",
        cgroupVersion: "2",
        cgroups: fullCgroupSupport,
        ipv4Forwarding: true,
        appArmor: false,
        supportsDType: true,
        storageDriver: "overlay2",
        labels: [],
        genericResources: [{ kind: "gpu", value: null, name: "a" }],
        logDriver: "json-file",
        proxies: { httpProxy: "http://ana:sesame@proxy:3128", httpsProxy: "", noProxy: ".lan" },
        registryMirrors: ["https://mirror.example/"],
        insecureRegistries: ["10.0.0.0/8", "registry.example:5000"],
        debug: false,
        startedAtMs: now,
        coreVersion: "0.1.0",
        warnings: [],
      }),
      swarm: () => world.swarm,
      events: ({ signal, untilNs }) => streamed(world.events, untilNs === null, signal),
      diskUsage: async () => ({ layersBytes: 1_984_182 }),
    },
    elsewhere: { find: async () => null },
    swarm: {
      init: async (request) => {
        did("swarm.init", request);
        return ids.node;
      },
      join: async (request) => {
        did("swarm.join", request);
      },
      leave: async (force) => {
        did("swarm.leave", force);
      },
      inspect: async () => world.cluster,
      update: async (version, spec, rotate) => {
        did("swarm.update", { version, spec, rotate });
      },
      backup: async () => new Uint8Array([1, 2, 3]),
      restore: async (_backup, addresses) => {
        did("swarm.restore", addresses);
        return ids.node;
      },
      recoveryPreview: async () => ({
        lastIndex: 12,
        changedAtMs: now,
        hasLeader: false,
        counts: { nodes: 3, services: 1, networks: 1, secrets: 0, configs: 0 },
        otherManagers: [],
      }),
      joinTokens: async () => world.cluster.madeTokens ?? [],
      createJoinToken: async (spec) => {
        did("swarm.createJoinToken", spec);
        return { ...spec, id: ids.task, token: "SWMTKN-1-a-b", createdAt: now, uses: 0 };
      },
      removeJoinToken: async (reference) => {
        did("swarm.removeJoinToken", reference);
      },
      unlockKey: async () => "SWMKEY-1-AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
      unlock: async (key) => {
        did("swarm.unlock", key);
      },
    },
    ...fakeCluster(world, did, logs),
    ...fakeImages(world, did),
    registry: fakeRegistry(did),
    builds: fakeBuilds(did),
    containers: {
      list: async () => world.containers,
      get: async (reference) => container(reference),
      logs: (reference, query) => {
        container(reference);
        return logs(query);
      },
      execs: fakeExecs(did),
      control: fakeControl(did),
      files: fakeFiles(did),
      commit: async (id, request) => {
        did("containers.commit", { id, request });
        return `sha256:${"d".repeat(64)}`;
      },
      top: async () => ({ titles: ["UID", "PID", "CMD"], processes: [["root", "1", "sleep"]] }),
    },
  };
}

/** All lines, then nothing until the signal when it is followed. */
async function* followed<T>(
  world: World,
  held: readonly T[],
  follow: boolean,
  signal: AbortSignal,
): AsyncGenerator<T> {
  yield* held;
  if (!follow) return;
  world.aborted = new Promise((resolve) => {
    if (signal.aborted) resolve();
    else signal.addEventListener("abort", () => resolve(), { once: true });
  });
  await world.aborted;
}
