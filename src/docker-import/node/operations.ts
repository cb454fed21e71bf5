/** The operations that the import performs on one node. Arguments and results are JSON values. */
import { Readable } from "node:stream";
import { failure } from "../../lib/errors.ts";
import { withLock } from "../../machine/lock.ts";
import { copyTimeoutMs, requestTimeoutMs } from "../limits.ts";
import { readBody, readProgress, send } from "./engine-socket.ts";
import * as files from "./volume-files.ts";

/** The paths of the two engines' API sockets. */
export interface Sockets {
  readonly docker: string;
  readonly shoal: string;
}
export type EngineName = keyof Sockets;

export interface EngineRequest {
  readonly engine: EngineName;
  readonly method: string;
  readonly path: string;
  readonly json?: unknown;
  readonly timeoutMs: number;
}

export interface NodeOperations {
  /** The response's body is base64-encoded. */
  request(request: EngineRequest): Promise<{ readonly status: number; readonly body: string }>;
  /** Streams an image from Docker to Shoal, and returns its ID in Shoal. */
  copyImage(id: string): Promise<string>;
  /** Creates an image without files in Docker, and returns its ID. */
  createEmptyImage(repository: string): Promise<string>;
  inspectDirectories(paths: readonly string[]): Promise<readonly files.DirectoryState[]>;
  linkVolume(paths: files.VolumePaths): Promise<void>;
  holdsNoData(paths: files.VolumePaths): Promise<boolean>;
  moveVolume(paths: files.VolumePaths): Promise<files.MoveResult>;
  prepareCopy(paths: files.VolumePaths): Promise<void>;
  copyVolume(paths: files.VolumePaths): Promise<void>;
}

/** An empty tar archive consists of two blocks of zeros. */
const emptyArchiveBytes = 1024;

export function createOperations(sockets: Sockets): NodeOperations {
  return {
    async request({ engine, ...request }) {
      const response = await send(sockets[engine], request);
      const body = (await readBody(response)).toString("base64");
      return { status: response.statusCode ?? 0, body };
    },
    copyImage: async (id) => await loadImage(sockets.shoal, await saveImage(sockets.docker, id)),
    async createEmptyImage(repository) {
      const response = await send(sockets.docker, {
        method: "POST",
        path: `/images/create?fromSrc=-&repo=${repository}`,
        archive: Readable.from([Buffer.alloc(emptyArchiveBytes)]),
        timeoutMs: requestTimeoutMs,
      });
      return findImageId(await readProgress(response));
    },
    async inspectDirectories(paths) {
      const states: files.DirectoryState[] = [];
      for (const path of paths) states.push(await files.inspectDirectory(path));
      return states;
    },
    linkVolume: withVolumeLock(files.linkVolume),
    holdsNoData: withVolumeLock(files.holdsNoData),
    moveVolume: withVolumeLock(files.moveVolume),
    prepareCopy: withVolumeLock(files.prepareCopy),
    copyVolume: withVolumeLock(files.copyVolume),
  };
}

/** Returns an image of Docker as a tar archive. */
export async function saveImage(socket: string, id: string): Promise<Readable> {
  const path = `/images/${id}/get`;
  const response = await send(socket, { method: "GET", path, timeoutMs: copyTimeoutMs });
  if (response.statusCode === 200) return response;
  throw failure("internal", `saving image ${id}: ${await readBody(response)}`);
}

/** Loads an image archive into Shoal, and returns the image's ID. */
export async function loadImage(socket: string, archive: Readable): Promise<string> {
  const load = { method: "POST", path: "/images/load?quiet=1", archive, timeoutMs: copyTimeoutMs };
  return findImageId(await readProgress(await send(socket, load)));
}

/** Makes an operation wait for the agent of a killed command, which may still work on the volume. */
function withVolumeLock<T>(operation: (paths: files.VolumePaths) => Promise<T>) {
  return (paths: files.VolumePaths): Promise<T> =>
    withLock(`the import of ${paths.shoal}`, () => operation(paths), copyTimeoutMs);
}

function findImageId(output: string): string {
  const id = /sha256:[0-9a-f]{64}/.exec(output)?.[0];
  if (id === undefined) throw failure("internal", `the engine reported no image ID: ${output}`);
  return id;
}
