/**
 * Resolves the sources of bind mounts: maps the paths that tools expect on a Docker host, and
 * creates the directories for `-v`.
 */
import { connect } from "node:net";
import { join, posix } from "node:path";
import { makeDirectory, nullUnlessBlocked, stat } from "../../../io/user-paths/user-paths.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";

/** The socket paths at which container management tools expect the Engine API. */
const dockerSockets = ["/var/run/docker.sock", "/run/docker.sock"];
/**
 * Matches dockerd's data root, and its subdirectories that have the same layout in Shoal's data
 * root.
 */
const dockerDataPath = /^(\/var\/lib\/docker(?:\/volumes|\/containers|$))(?:\/|$)/;

export interface EnginePaths {
  /** The path of the API's Unix socket, or null if it has none. */
  readonly apiSocket: string | null;
  readonly dataRoot: string;
}

/**
 * Maps a dockerd path that does not exist on this host to this engine's equivalent. Returns any
 * other path unchanged.
 */
export async function resolveBindSource(engine: EnginePaths, source: string): Promise<string> {
  const { apiSocket, dataRoot } = engine;
  const path = posix.resolve("/", source);
  if (apiSocket !== null && (path === apiSocket || dockerSockets.includes(path))) {
    const [sourceStats, apiSocketStats] = await Promise.all([
      statOrNull(path),
      statOrNull(apiSocket),
    ]);
    if (
      sourceStats !== null &&
      (sourceStats.ino !== apiSocketStats?.ino || sourceStats.dev !== apiSocketStats.dev)
    )
      return source;
    // Containers with a restart policy start before the API listens. Such a container must not get
    // a stale socket, or a directory instead of the socket.
    if (await isListening(apiSocket)) return apiSocket;
    throw failure("unavailable", `waiting for this engine's own socket ${apiSocket} to open`);
  }
  const dockerDirectory = dockerDataPath.exec(path)?.[1];
  if (dockerDirectory === undefined || (await statOrNull(dockerDirectory)) !== null) return source;
  return join(dataRoot, posix.relative("/var/lib/docker", path));
}

/**
 * Creates a directory at `path` unless the path already exists as any type of file. Throws
 * dockerd's error on failure.
 */
export async function createBindSource(
  path: string,
  owner?: { readonly uid: number; readonly gid: number },
): Promise<void> {
  if ((await statOrNull(path)) !== null) return;
  try {
    await makeDirectory(path, owner);
  } catch (error) {
    if (error instanceof ShoalError) throw error;
    const { message, path: failedPath = path } = error as NodeJS.ErrnoException;
    const reason = /^[A-Z]+: ([^,]+),/.exec(message)?.[1] ?? message;
    const description = `error while creating mount source path '${path}': mkdir ${failedPath}: ${reason}`;
    throw failure("internal", description, error);
  }
}

const statOrNull = (path: string) => stat(path).catch(nullUnlessBlocked);

function isListening(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const probe = connect({ path });
    probe.once("connect", () => {
      probe.destroy();
      resolve(true);
    });
    // EAGAIN means that the listener's backlog is full.
    probe.once("error", ({ code }: NodeJS.ErrnoException) => resolve(code === "EAGAIN"));
  });
}
