/** The operations that the import performs on one node. Arguments and results are JSON values. */
import { Readable } from "node:stream";
import { withLock } from "../../../io/host/lock.ts";
import { failure } from "../../../lib/errors.ts";
import { withDeadline } from "../deadline.ts";
import {
  copyTimeoutMs,
  requestTimeoutMs,
  slowRequestTimeoutMs,
  transportTimeoutMs,
  treeTimeoutMs,
  volumeLockWaitMs,
} from "../limits.ts";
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
  readonly idleMs: number;
}

export interface NodeOperations {
  ping(): Promise<void>;
  /** The response's body is base64-encoded. */
  request(request: EngineRequest): Promise<{ readonly status: number; readonly body: string }>;
  /** Streams an image from Docker to Shoal, and returns its ID in Shoal. */
  copyImage(image: { readonly id: string; readonly idleMs: number }): Promise<string>;
  /** Creates an image without files in Docker, and returns its ID. */
  createEmptyImage(repository: string): Promise<string>;
  inspectDirectories(paths: readonly string[]): Promise<readonly files.DirectoryState[]>;
  linkVolume(paths: files.VolumePaths): Promise<void>;
  holdsNoData(paths: files.VolumePaths): Promise<boolean>;
  findReasonToKeepOwners(paths: files.VolumePaths): Promise<string | null>;
  moveVolume(paths: files.VolumePaths): Promise<files.MoveResult>;
  prepareCopy(paths: files.VolumePaths): Promise<void>;
  stageCopy(copy: files.VolumePaths & { readonly idleMs: number }): Promise<string>;
  activateCopy(copy: files.VolumePaths & { readonly staged: string }): Promise<void>;
  cancelCopy(paths: files.VolumePaths): Promise<void>;
}

export type OperationName = keyof NodeOperations;
export type CallOperation = (name: OperationName, argument: never) => Promise<unknown>;

/** The time limit of each operation. A request has its own. */
const timeoutsMs: Readonly<Record<OperationName, number>> = {
  ping: requestTimeoutMs,
  request: 0,
  copyImage: copyTimeoutMs,
  createEmptyImage: requestTimeoutMs,
  inspectDirectories: requestTimeoutMs,
  linkVolume: slowRequestTimeoutMs,
  holdsNoData: slowRequestTimeoutMs,
  findReasonToKeepOwners: treeTimeoutMs,
  moveVolume: slowRequestTimeoutMs,
  prepareCopy: treeTimeoutMs,
  stageCopy: copyTimeoutMs,
  activateCopy: slowRequestTimeoutMs,
  cancelCopy: slowRequestTimeoutMs,
};

/** Returns operations that `call` performs, each with its time limit. */
export function withTimeouts(call: CallOperation): NodeOperations {
  const entries = Object.entries(timeoutsMs).map(([name, timeoutMs]) => [
    name,
    (argument: never) => {
      const ownMs = name === "request" ? (argument as EngineRequest).timeoutMs : timeoutMs;
      const work = call(name as OperationName, argument);
      return withDeadline(`the operation ${name}`, ownMs + transportTimeoutMs, work);
    },
  ]);
  return Object.fromEntries(entries);
}

/** An empty tar archive consists of two blocks of zeros. */
const emptyArchiveBytes = 1024;

export function createOperations(sockets: Sockets): NodeOperations {
  return {
    ping: async () => {},
    async request({ engine, ...request }) {
      const response = await send(sockets[engine], request);
      const body = (await readBody(response)).toString("base64");
      return { status: response.statusCode ?? 0, body };
    },
    copyImage: async ({ id, idleMs }) =>
      await loadImage(sockets.shoal, await saveImage(sockets.docker, id, idleMs), idleMs),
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
    findReasonToKeepOwners: files.findReasonToKeepOwners,
    moveVolume: withVolumeLock(files.moveVolume),
    async prepareCopy(paths) {
      await withVolumeLock(files.cancelCopy)(paths);
      await files.prepareCopy(paths);
    },
    stageCopy: files.stageCopy,
    activateCopy: withVolumeLock(files.activateCopy),
    cancelCopy: withVolumeLock(files.cancelCopy),
  };
}

/** Returns an image of Docker as a tar archive. */
export async function saveImage(socket: string, id: string, idleMs: number): Promise<Readable> {
  const path = `/images/${id}/get`;
  const response = await send(socket, { method: "GET", path, timeoutMs: copyTimeoutMs, idleMs });
  if (response.statusCode === 200) return response;
  throw failure("internal", `saving image ${id}: ${await readBody(response)}`);
}

/** Loads an image archive into Shoal, and returns the image's ID. */
export async function loadImage(
  socket: string,
  archive: Readable,
  idleMs: number,
): Promise<string> {
  const load = { method: "POST", path: "/images/load?quiet=1", archive, timeoutMs: copyTimeoutMs };
  try {
    return findImageId(await readProgress(await send(socket, { ...load, idleMs })));
  } finally {
    archive.destroy();
  }
}

/** Makes an operation wait for the agent of a killed command, which may still work on the volume. */
function withVolumeLock<P extends files.VolumePaths, T>(operation: (paths: P) => Promise<T>) {
  return (paths: P): Promise<T> =>
    withLock(`the import of ${paths.shoal}`, () => operation(paths), volumeLockWaitMs);
}

function findImageId(output: string): string {
  const id = /sha256:[0-9a-f]{64}/.exec(output)?.[0];
  if (id === undefined) throw failure("internal", `the engine reported no image ID: ${output}`);
  return id;
}
