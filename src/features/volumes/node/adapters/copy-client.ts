/** Fills a copy of a volume from another node, in passes that each transfer only the differences. */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import type { Duplex } from "node:stream";
import { classifyApiError } from "../../../../model/api-text.ts";
import type { CopyMode } from "../../../../wire/volumes.ts";
import type { TransferProgress } from "../../model/managed-volume.ts";
import { programFailure } from "./child-process.ts";
import { closeReason } from "./copy-connection.ts";
import { runCopyProgram } from "./copy-program.ts";
import { type CopySession, request } from "./copy-session.ts";
import { copyFiles } from "./copy-store.ts";
import { copyWithRsync } from "./rsync-client.ts";

/** The exit code of the copy program when its connection has ended. */
const disconnectedCode = 75;

/** Returns the size of the volume. Rejects if it should move, but cannot leave its node. */
export async function measureSource(session: CopySession, willMove: boolean): Promise<number> {
  const { connection, response } = await request(session, willMove ? "check-move" : "measure");
  connection.destroy();
  return Number(response.sizeBytes) || 0;
}

/**
 * Makes the copy equal to the source, and writes it to the disk. Returns the milliseconds since the
 * last pass began. Rejects with "unavailable" if the connection fails.
 */
export async function copyVolume(
  session: CopySession,
  mode: CopyMode,
  onProgress: (progress: TransferProgress) => void,
): Promise<number> {
  let connection: Duplex;
  try {
    ({ connection } = await request(session, `sync-${mode}`));
  } catch (error) {
    if (classifyApiError(error) !== "unknown-copy-operation") throw error;
    return await copyWithRsync(session, mode, onProgress);
  }
  try {
    return await receive(session, connection, onProgress);
  } finally {
    connection.destroy();
  }
}

async function receive(
  { corePath, directory, signal }: CopySession,
  connection: Duplex,
  onProgress: (progress: TransferProgress) => void,
): Promise<number> {
  await rm(join(directory, copyFiles.listing), { force: true });
  let takenAt = performance.now();
  const onLine = (line: string) => {
    const message: TransferProgress | { readonly ageMs: number } = JSON.parse(line);
    if ("ageMs" in message) takenAt = performance.now() - message.ageMs;
    else onProgress(message);
    return undefined;
  };
  const result = await runCopyProgram(corePath, ["receive", directory], connection, signal, onLine);
  if (result.code === 0) return performance.now() - takenAt;
  const isCutOff = result.code === null ? connection.destroyed : result.code === disconnectedCode;
  throw isCutOff ? closeReason(connection) : programFailure("the copy", result);
}
