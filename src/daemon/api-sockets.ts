/** Where the Engine API is served: its sockets with their group, and docker's usual path as a link to ours. */
import { chown, lstat, mkdir, readFile, readlink, stat, symlink, unlink } from "node:fs/promises";
import type { Server } from "node:http";
import { connect } from "node:net";
import { basename, dirname, resolve } from "node:path";
import type { ApiServer } from "../api/server.ts";
import { ConnectionLimit, listenerCaps } from "../io/connections/connection-limit.ts";
import { errorMessage, failure } from "../lib/errors.ts";
import type { Log } from "../lib/log.ts";
import type { Config } from "./config/config.ts";

/** Traefik, Portainer and others mount it into their containers. */
const dockerSocket = "/var/run/docker.sock";
/** How long another daemon may take to accept a connection, in milliseconds; a slow one lives, too. */
const probeTimeoutMs = 1_000;

/** Opens every host of the configuration. Resolves to a function that removes the link to the daemon's own socket. */
export async function openApiSockets(
  api: ApiServer,
  config: Pick<Config, "hosts" | "tls" | "socketGroup">,
  log: Log,
): Promise<() => Promise<void>> {
  // All sockets of one kind share a limit.
  const unixLimit = new ConnectionLimit(listenerCaps.unixApi, log);
  const tcpLimit = new ConnectionLimit(listenerCaps.tcpApi, log);
  const limit = (server: Server) => unixLimit.guardHttp(server);
  for (const host of config.hosts) {
    if (host.kind === "fd") {
      for (const fd of passedSockets(process.env, process.pid)) await api.listen({ fd }, limit);
      continue;
    }
    if (host.kind === "unix") {
      await mkdir(dirname(host.path), { recursive: true });
      await api.listen({ path: host.path, mode: 0o660 }, limit);
      const gid = groupId(await readFile("/etc/group", "utf8").catch(() => ""), config.socketGroup);
      if (gid !== null) await chown(host.path, process.getuid?.() ?? 0, gid);
      continue;
    }
    if (config.tls === null) {
      log.warn(
        { host: host.host, port: host.port },
        "the API is served without TLS: every program and user of this machine that reaches the port is root through it",
      );
    }
    const where = { host: host.host, port: host.port, tls: await readTls(config.tls) };
    await api.listen(where, (server) => tcpLimit.guardHttp(server));
  }
  const socket = await apiSocketOf(config);
  if (socket === null) return async () => {};
  const removeLink = await linkDockerSocket(socket.path, dockerSocket, log);
  // A socket of systemd stays while the daemon is stopped, and a connection to it starts the daemon.
  return socket.isPassed ? async () => {} : removeLink;
}

/** Returns true if Docker's usual path is a socket, and not that of this daemon. Shoal itself only creates a link there. */
export async function hasDockerdSocket(
  ownSocket: string | null,
  path: string = dockerSocket,
): Promise<boolean> {
  const [found, own] = await Promise.all(
    [lstat(path), stat(ownSocket ?? "")].map((one) => one.catch(() => null)),
  );
  return found?.isSocket() === true && (found.ino !== own?.ino || found.dev !== own.dev);
}

/** Returns the API's first Unix socket, or null if it has none with a path. */
export async function apiSocketOf({
  hosts,
}: Pick<Config, "hosts">): Promise<{ readonly path: string; readonly isPassed: boolean } | null> {
  const own = hosts.find((host) => host.kind === "unix");
  if (own !== undefined) return { path: own.path, isPassed: false };
  if (!hosts.some(({ kind }) => kind === "fd")) return null;
  const table = await readFile("/proc/net/unix", "utf8");
  for (const fd of passedSockets(process.env, process.pid)) {
    const path = unixSocketPath(table, await readlink(`/proc/self/fd/${fd}`));
    if (path !== null) return { path, isPassed: true };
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

/** Descriptors of the sockets that systemd passed (sd_listen_fds(3)). Throws docker's error when there is none. */
export function passedSockets(
  environment: Readonly<Record<string, string | undefined>>,
  pid: number,
): readonly number[] {
  const first = 3;
  const { LISTEN_PID: owner, LISTEN_FDS: count } = environment;
  const sockets = Number(owner) === pid ? Number(count) : 0;
  if (!(sockets > 0)) {
    throw failure(
      "unavailable",
      "no sockets found via socket activation: make sure the service was started by systemd",
    );
  }
  return Array.from({ length: sockets }, (_, index) => first + index);
}

async function readTls(files: Config["tls"]) {
  if (files === null) return null;
  const read = (path: string) => readFile(path, "utf8");
  const [ca, cert, key] = await Promise.all([read(files.ca), read(files.cert), read(files.key)]);
  return { ca, cert, key };
}

/** The number of a group in the text of /etc/group; null when there is none of that name. */
export function groupId(groups: string, name: string): number | null {
  for (const line of groups.split("\n")) {
    const [group, , id] = line.split(":");
    if (group === name && /^\d+$/.test(id ?? "")) return Number(id);
  }
  return null;
}

/**
 * Makes `path` a link to our socket, unless another daemon answers there. Resolves to what takes the link away, if it
 * is still ours: a dockerd that starts later puts its own socket in its place.
 */
export async function linkDockerSocket(
  socket: string,
  path: string,
  log: Log,
): Promise<() => Promise<void>> {
  const target = resolve(socket);
  const isOurs = async () => (await readlink(path).catch(() => null)) === target;
  try {
    if (!(await isOurs())) {
      const present = await lstat(path).catch(() => null);
      if (present !== null) {
        // A link to another program's socket was made by the operator, and stays while that program is down.
        const linked = present.isSymbolicLink() ? basename(await readlink(path)) : null;
        const isSocket = present.isSocket() || linked === "shoal.sock";
        if (!isSocket || (await answers(path))) {
          log.info({ path }, "another daemon's socket is left as it is");
          return async () => {};
        }
        await unlink(path);
      }
      await symlink(target, path);
    }
  } catch (error) {
    log.warn({ path, error: errorMessage(error) }, "no link to this daemon's socket could be made");
    return async () => {};
  }
  return async () => {
    if (await isOurs()) await unlink(path);
  };
}

/** Whether a process has the socket open. Only a refusal, or a link to nowhere, says that none has. */
function answers(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const probe = connect({ path });
    const done = (answered: boolean) => {
      probe.destroy();
      resolve(answered);
    };
    probe.setTimeout(probeTimeoutMs, () => done(true));
    probe.once("connect", () => done(true));
    probe.once("error", ({ code }: NodeJS.ErrnoException) =>
      done(code !== "ECONNREFUSED" && code !== "ENOENT"),
    );
  });
}
