/** Sources of bind mounts: the paths that tools expect on a Docker host, and directories that `-v` creates. */
import { mkdir, stat } from "node:fs/promises";
import { connect } from "node:net";
import { join, posix } from "node:path";
import { failure } from "../../lib/errors.ts";

/** Where tools that manage containers expect the Engine API. */
const dockerSockets = ["/var/run/docker.sock", "/run/docker.sock"];
/** The data root of dockerd, and the directories in it that have the same layout in Shoal's. */
const dockerDataPath = /^(\/var\/lib\/docker(?:\/volumes|\/containers|$))(?:\/|$)/;

export interface EnginePaths {
  /** Null: the API has no Unix socket. */
  readonly apiSocket: string | null;
  readonly dataRoot: string;
}

/** Maps a path of dockerd that does not exist on this host to this engine's equivalent. Returns any other path unchanged. */
export async function resolveBindSource(engine: EnginePaths, source: string): Promise<string> {
  const { apiSocket, dataRoot } = engine;
  const path = posix.resolve("/", source);
  if (apiSocket !== null && (path === apiSocket || dockerSockets.includes(path))) {
    const [found, own] = await Promise.all([statOrNull(path), statOrNull(apiSocket)]);
    if (found !== null && (found.ino !== own?.ino || found.dev !== own.dev)) return source;
    // Restart policies run before the API listens. The container must not get a stale socket, or a directory in its place.
    if (await isListening(apiSocket)) return apiSocket;
    throw failure("unavailable", `waiting for this engine's own socket ${apiSocket} to open`);
  }
  const top = dockerDataPath.exec(path)?.[1];
  if (top === undefined || (await statOrNull(top)) !== null) return source;
  return join(dataRoot, posix.relative("/var/lib/docker", path));
}

/** Creates a directory at `path` unless something of any type is there. Throws in dockerd's words. */
export async function createBindSource(path: string): Promise<void> {
  if ((await statOrNull(path)) !== null) return;
  try {
    await mkdir(path, { recursive: true, mode: 0o755 });
  } catch (error) {
    const { message, path: failed = path } = error as NodeJS.ErrnoException;
    const reason = /^[A-Z]+: ([^,]+),/.exec(message)?.[1] ?? message;
    const why = `error while creating mount source path '${path}': mkdir ${failed}: ${reason}`;
    throw failure("internal", why, error);
  }
}

const statOrNull = (path: string) => stat(path).catch(() => null);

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
