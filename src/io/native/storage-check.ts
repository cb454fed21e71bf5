/** Asks the container core whether the data root's file system can hold the root file systems of containers. */
import { execute } from "../programs/execute.ts";

const checkTimeoutMs = 30_000;

export interface StorageCheck {
  /** Null if the check could not run. */
  readonly supportsDType: boolean | null;
  /** The reason why a test overlay could not be mounted, or null. */
  readonly overlayProblem: string | null;
}

export async function checkStorage(coreBinary: string, dataRoot: string): Promise<StorageCheck> {
  const args = ["check-storage", dataRoot];
  const { problem, stdout } = await execute(coreBinary, args, { timeoutMs: checkTimeoutMs });
  try {
    if (problem === null) return JSON.parse(stdout) as StorageCheck;
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
  }
  const reason = problem ?? "its output is not JSON";
  return { supportsDType: null, overlayProblem: `${coreBinary} check-storage: ${reason}` };
}
