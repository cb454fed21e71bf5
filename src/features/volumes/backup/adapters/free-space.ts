/** Keeps a restore from filling the disk that running containers write to. */
import { statfs } from "node:fs/promises";
import { failure } from "../../../../lib/errors.ts";

const checkIntervalMs = 250;

export interface SpaceRequest {
  readonly directory: string;
  readonly neededBytes: number;
  /** The space that must remain free. */
  readonly reserveBytes: number;
}

/** Runs `work` if its files fit on the disk, and aborts it when they reach into the reserve. */
export async function withFreeSpace(
  { directory, neededBytes, reserveBytes }: SpaceRequest,
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<void>,
): Promise<void> {
  const freeBytes = await readFreeBytes(directory);
  if (freeBytes < neededBytes + reserveBytes) {
    const [needed, free] = [neededBytes + reserveBytes, freeBytes].map(formatMebibytes);
    throw noSpace(`the snapshot needs ${needed}, and ${free} are free`);
  }
  const abort = new AbortController();
  const timer = setInterval(async () => {
    if ((await readFreeBytes(directory).catch(() => reserveBytes)) >= reserveBytes) return;
    abort.abort(noSpace(`less than ${formatMebibytes(reserveBytes)} remained free`));
  }, checkIntervalMs);
  try {
    await work(AbortSignal.any([signal, abort.signal]));
  } catch (error) {
    throw abort.signal.aborted ? abort.signal.reason : error;
  } finally {
    clearInterval(timer);
  }
}

async function readFreeBytes(directory: string): Promise<number> {
  const { bavail, bsize } = await statfs(directory);
  return bavail * bsize;
}

function noSpace(reason: string): Error {
  return failure("failed-precondition", `no space left on the node's disk: ${reason}`);
}

function formatMebibytes(bytes: number): string {
  return `${Math.round(bytes / 1024 ** 2)} MiB`;
}
