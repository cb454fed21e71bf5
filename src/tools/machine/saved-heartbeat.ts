/**
 * Saves a cluster's original heartbeat period on disk, so that a later command can restore it if
 * the upgrade is killed.
 */
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { failure } from "../../lib/errors.ts";
import { isNotFoundError, type MachineStore, saveAtomically } from "./store.ts";

export class SavedHeartbeat {
  readonly #file: string;

  constructor(store: MachineStore, cluster: string) {
    this.#file = join(store.path, `upgrade-of-${cluster}.json`);
  }

  /**
   * Returns the saved period, or null if there is none. Throws `internal` if the file is corrupt.
   */
  async read(): Promise<number | null> {
    let text: string;
    try {
      text = await readFile(this.#file, "utf8");
    } catch (error) {
      if (isNotFoundError(error)) return null;
      throw error;
    }
    const periodNs = /^\{"version":1,"heartbeatNs":(\d+)\}$/.exec(text.trim())?.[1];
    if (periodNs !== undefined) return Number(periodNs);
    throw failure(
      "internal",
      `reading ${this.#file}: it does not contain a saved heartbeat period; remove it, and set the period with "docker swarm update --dispatcher-heartbeat"`,
    );
  }

  async save(heartbeatNs: number): Promise<void> {
    await saveAtomically(this.#file, `${JSON.stringify({ version: 1, heartbeatNs })}\n`);
  }

  async remove(): Promise<void> {
    await rm(this.#file, { force: true });
  }
}
