/** Finds the daemon and the owners of listening sockets in /proc, without connecting to any of them. */
import { readlinkSync, realpathSync, statSync } from "node:fs";
import { basename } from "node:path";
import { readDirectoryNames, readTable, readText, tryRead } from "../../io/host/read.ts";
import { dockerSwarmPorts } from "../docker-swarm.ts";
import type { HostFacts, Listener, Settings } from "../types.ts";

const tcpListening = "0A";
const udpUnconnected = "07";
const unixListening = "00010000";

export interface Daemon {
  readonly pid: number;
  readonly args: readonly string[];
}

function processIds(proc = "/proc"): readonly number[] {
  return readDirectoryNames(proc).map(Number).filter(Number.isInteger);
}

/**
 * Returns the shoald process in this network namespace, or null. It is the oldest one with that
 * command line, which each of its children has too until it executes its own program.
 */
export function findDaemon(proc = "/proc"): Daemon | null {
  // Each network namespace has its own inode for this file, and every user can read it.
  const networkNamespaceId = (pid: number | "self") =>
    tryRead(() => statSync(`${proc}/${pid}/net/dev`).ino);
  let oldest: { daemon: Daemon; startTicks: number } | null = null;
  for (const pid of processIds(proc)) {
    const [program = "", ...args] = (readText(`${proc}/${pid}/cmdline`) ?? "")
      .split("\0")
      .slice(0, -1);
    const scriptIndex = args.findIndex((word) => !word.startsWith("-"));
    const isDaemon =
      basename(program).startsWith("node") && basename(args[scriptIndex] ?? "") === "shoald";
    // The daemon's arguments select the files that are inspected, so only a process that runs as
    // root is trusted.
    const isRoot = () => /^Uid:\s+0\s/m.test(readText(`${proc}/${pid}/status`) ?? "");
    if (!isDaemon || !isRoot() || networkNamespaceId(pid) !== networkNamespaceId("self")) continue;
    const startTicks = readStartTicks(`${proc}/${pid}/stat`);
    if (startTicks !== null && (oldest === null || startTicks < oldest.startTicks)) {
      oldest = { daemon: { pid, args: args.slice(scriptIndex + 1) }, startTicks };
    }
  }
  return oldest?.daemon ?? null;
}

/** Returns the start time of a process in clock ticks since the boot, or null if it has exited. */
function readStartTicks(statPath: string): number | null {
  const stat = readText(statPath);
  // The fields are counted from the end of the name, which may contain spaces.
  return stat === null ? null : Number(stat.slice(stat.lastIndexOf(")") + 2).split(" ")[19]);
}

/** Returns true if dockerd listens on a port that it opens only in a swarm. */
export function isDockerInSwarm(): boolean {
  const sockets = readSockets({ clusterPort: 0, dataPathPort: 0 }, dockerSwarmPorts, null);
  return (
    "api" in sockets && sockets.api.some(({ listener }) => listener?.owner?.name === "dockerd")
  );
}

/**
 * Finds the listeners on the swarm's ports and the API's addresses. `api` lists the API's socket
 * paths and TCP ports.
 */
export function readSockets(
  { clusterPort, dataPathPort }: Pick<Settings, "clusterPort" | "dataPathPort">,
  api: readonly (string | number)[],
  daemonPid: number | null,
): HostFacts["sockets"] {
  if (readText("/proc/net/tcp") === null) return { unavailable: "/proc/net is not readable." };
  const owners = socketOwners(daemonPid);
  const findListener = (inode: string | undefined): Listener | null => {
    if (inode === undefined) return null;
    const pid = owners.get(`socket:[${inode}]`);
    if (pid === undefined) return { owner: null };
    return { owner: { pid, name: readText(`/proc/${pid}/comm`)?.trim() ?? "a process" } };
  };
  const findPortListener = (protocol: "tcp" | "udp", port: number) => {
    const state = protocol === "tcp" ? tcpListening : udpUnconnected;
    const rows = [...readTable(`/proc/net/${protocol}`), ...readTable(`/proc/net/${protocol}6`)];
    const row = rows.find(
      ([, local = "", , rowState]) =>
        rowState === state && Number.parseInt(local.slice(-4), 16) === port,
    );
    return findListener(row?.[9]);
  };
  // Another process's address in /proc/self would resolve to a file of this one, which SELinux may deny.
  const resolvePath = (path: string) =>
    path.startsWith("/proc/self/") ? path : (tryRead(() => realpathSync(path)) ?? path);
  const findPathListener = (path: string) => {
    const row = readTable("/proc/net/unix").findLast(
      ([, , , flags, , , , boundPath = ""]) =>
        flags === unixListening && resolvePath(boundPath) === resolvePath(path),
    );
    return findListener(row?.[6]);
  };
  const dockerPath = "/var/run/docker.sock";
  const pointsToShoal = api.some(
    (address) => typeof address === "string" && resolvePath(address) === resolvePath(dockerPath),
  );
  return {
    cluster: findPortListener("tcp", clusterPort),
    dataPath: findPortListener("udp", dataPathPort),
    api: api.map((address) =>
      typeof address === "string"
        ? { address, listener: findPathListener(address) }
        : { address: `tcp ${address}`, listener: findPortListener("tcp", address) },
    ),
    docker: pointsToShoal ? "shoal" : findPathListener(dockerPath),
  };
}

/**
 * Maps socket descriptors to the PIDs that hold them. If several processes share a socket, the
 * daemon is preferred, and init is chosen last.
 */
function socketOwners(daemonPid: number | null): ReadonlyMap<string, number> {
  const owners = new Map<string, number>();
  const pids = [
    ...processIds().toSorted((a, b) => a - b),
    ...(daemonPid === null ? [] : [daemonPid]),
  ];
  for (const pid of pids) {
    for (const fd of readDirectoryNames(`/proc/${pid}/fd`)) {
      const target = tryRead(() => readlinkSync(`/proc/${pid}/fd/${fd}`));
      if (target?.startsWith("socket:")) owners.set(target, pid);
    }
  }
  return owners;
}
