/**
 * Opens the Engine API's sockets, sets their group, and links Docker's default socket path to this
 * daemon.
 */
import { chown, lstat, readFile, readlink, stat, symlink, unlink } from "node:fs/promises";
import type { Server } from "node:http";
import { connect } from "node:net";
import { basename, dirname, resolve } from "node:path";
import type { ApiServer } from "../api/api-server.ts";
import { ConnectionLimit, listenerCaps } from "../io/connections/connection-limit.ts";
import { makeDirectories } from "../io/files/make-directories.ts";
import { errorMessage, failure } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Config } from "./config/config.ts";

/**
 * Docker's default socket path. Tools such as Traefik and Portainer mount it into their containers.
 */
const dockerSocket = "/var/run/docker.sock";
/**
 * The timeout for probing another daemon's socket. A daemon that does not respond in time is
 * assumed to be running.
 */
const probeTimeoutMs = 1_000;

/**
 * Listens on every configured host. Returns a function that removes the link to the daemon's
 * socket.
 */
export async function openApiSockets(
  api: ApiServer,
  config: Pick<Config, "hosts" | "tls" | "socketGroup">,
  tcpLimit: ConnectionLimit,
  log: Log,
): Promise<() => Promise<void>> {
  // All sockets of one kind share a limit.
  const unixLimit = new ConnectionLimit(listenerCaps.unixApi, log);
  const limitUnixConnections = (server: Server) => unixLimit.guardHttp(server);
  for (const host of config.hosts) {
    if (host.kind === "fd") {
      for (const fd of inheritedSocketFds(process.env, process.pid))
        await api.listen({ fd }, limitUnixConnections);
      continue;
    }
    if (host.kind === "unix") {
      await makeDirectories(dirname(host.path));
      await api.listen({ path: host.path, mode: 0o660 }, limitUnixConnections);
      const gid = groupId(await readFile("/etc/group", "utf8").catch(() => ""), config.socketGroup);
      if (gid !== null) await chown(host.path, process.getuid?.() ?? 0, gid);
      continue;
    }
    if (config.tls === null) {
      log.warn(
        { host: host.host, port: host.port },
        "the API is served without TLS: any process or user that can reach the port has root access to this host",
      );
    }
    const endpoint = { host: host.host, port: host.port, tls: await readTls(config.tls) };
    await api.listen(endpoint, (server) => tcpLimit.guardHttp(server));
  }
  const socket = await findApiSocket(config);
  if (socket === null) return async () => {};
  const removeLink = await linkDockerSocket(socket.path, dockerSocket, log);
  // Keep the link to a systemd socket, which outlives the daemon and starts it on the next
  // connection.
  return socket.isInherited ? async () => {} : removeLink;
}

/**
 * Returns true if Docker's default path is a socket that belongs to another daemon. Shoal only ever
 * creates a symlink there.
 */
export async function hasDockerdSocket(
  ownSocket: string | null,
  path: string = dockerSocket,
): Promise<boolean> {
  const [stats, ownStats] = await Promise.all(
    [lstat(path), stat(ownSocket ?? "")].map((pending) => pending.catch(() => null)),
  );
  return stats?.isSocket() === true && (stats.ino !== ownStats?.ino || stats.dev !== ownStats.dev);
}

/** Returns the API's first Unix socket, or null if it has none with a path. */
export async function findApiSocket({ hosts }: Pick<Config, "hosts">): Promise<{
  readonly path: string;
  readonly isInherited: boolean;
} | null> {
  const unixHost = hosts.find((host) => host.kind === "unix");
  if (unixHost !== undefined) return { path: unixHost.path, isInherited: false };
  if (!hosts.some(({ kind }) => kind === "fd")) return null;
  const table = await readFile("/proc/net/unix", "utf8");
  for (const fd of inheritedSocketFds(process.env, process.pid)) {
    const path = unixSocketPath(table, await readlink(`/proc/self/fd/${fd}`));
    if (path !== null) return { path, isInherited: true };
  }
  return null;
}

/** Looks up a descriptor's target, such as `socket:[123]`, in the text of /proc/net/unix. */
export function unixSocketPath(table: string, target: string): string | null {
  for (const [, inode, path] of table.matchAll(/^(?:\S+ +){6}(\d+) (\/.*)$/gm)) {
    if (target === `socket:[${inode}]`) return path ?? null;
  }
  return null;
}

/**
 * Returns the socket descriptors that systemd passed (sd_listen_fds(3)). Throws Docker's error if
 * there are none.
 */
export function inheritedSocketFds(
  environment: Readonly<Record<string, string | undefined>>,
  pid: number,
): readonly number[] {
  const firstFd = 3;
  const { LISTEN_PID: owner, LISTEN_FDS: count } = environment;
  const sockets = Number(owner) === pid ? Number(count) : 0;
  if (!(sockets > 0)) {
    throw failure(
      "unavailable",
      "no sockets found via socket activation: make sure the service was started by systemd",
    );
  }
  return Array.from({ length: sockets }, (_, index) => firstFd + index);
}

async function readTls(files: Config["tls"]) {
  if (files === null) return null;
  const read = (path: string) => readFile(path, "utf8");
  const [ca, cert, key] = await Promise.all([read(files.ca), read(files.cert), read(files.key)]);
  return { ca, cert, key };
}

/**
 * Looks up a group's ID in the contents of /etc/group. Returns null if the group does not exist.
 */
export function groupId(groups: string, name: string): number | null {
  for (const line of groups.split("\n")) {
    const [group, , id] = line.split(":");
    if (group === name && /^\d+$/.test(id ?? "")) return Number(id);
  }
  return null;
}

/**
 * Creates a symlink from `path` to `socket`, unless another daemon is listening at `path`. Returns
 * a function that removes the link if it still exists; a dockerd that starts later replaces it with
 * its own socket.
 */
export async function linkDockerSocket(
  socket: string,
  path: string,
  log: Log,
): Promise<() => Promise<void>> {
  const target = resolve(socket);
  const pointsToThisDaemon = async () => (await readlink(path).catch(() => null)) === target;
  try {
    if (!(await pointsToThisDaemon())) {
      const existing = await lstat(path).catch(() => null);
      if (existing !== null) {
        // A link to another program's socket was created by the operator. Keep it even if that
        // program is down.
        const linked = existing.isSymbolicLink() ? basename(await readlink(path)) : null;
        const isSocket = existing.isSocket() || linked === "shoal.sock";
        if (!isSocket || (await isSocketInUse(path))) {
          log.info({ path }, "leaving another daemon's socket in place");
          return async () => {};
        }
        await unlink(path);
      }
      await symlink(target, path);
    }
  } catch (error) {
    log.warn(
      { path, error: errorMessage(error) },
      "could not create a link to this daemon's socket",
    );
    return async () => {};
  }
  return async () => {
    if (await pointsToThisDaemon()) await unlink(path);
  };
}

/**
 * Returns whether a process is listening on the socket. Only ECONNREFUSED and ENOENT prove that
 * none is.
 */
function isSocketInUse(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const probe = connect({ path });
    const done = (inUse: boolean) => {
      probe.destroy();
      resolve(inUse);
    };
    probe.setTimeout(probeTimeoutMs, () => done(true));
    probe.once("connect", () => done(true));
    probe.once("error", ({ code }: NodeJS.ErrnoException) =>
      done(code !== "ECONNREFUSED" && code !== "ENOENT"),
    );
  });
}
