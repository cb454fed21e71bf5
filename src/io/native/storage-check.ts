/** Asks the container core whether the data root's file system can hold the root file systems of containers. */
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { errorMessage } from "../../lib/errors.ts";

const checkTimeoutMs = 30_000;

export interface StorageCheck {
  /** Null if the check could not run. */
  readonly supportsDType: boolean | null;
  /** The reason why a test overlay could not be mounted, or null. */
  readonly overlayProblem: string | null;
}

export async function checkStorage(coreBinary: string, dataRoot: string): Promise<StorageCheck> {
  try {
    const { stdout } = await promisify(execFile)(coreBinary, ["check-storage", dataRoot], {
      timeout: checkTimeoutMs,
    });
    return JSON.parse(stdout) as StorageCheck;
  } catch (error) {
    return { supportsDType: null, overlayProblem: errorMessage(error).trim() };
  }
}
