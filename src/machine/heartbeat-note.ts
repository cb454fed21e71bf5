/** The heartbeat period that a cluster had before its upgrade, on disk: an upgrade that is killed cannot put it back itself. */
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { failure } from "../lib/errors.ts";
import { isMissing, type MachineStore, saveAtomically } from "./store.ts";

export class HeartbeatNote {
  readonly #file: string;

  constructor(store: MachineStore, cluster: string) {
    this.#file = join(store.path, `upgrade-of-${cluster}.json`);
  }

  /** Null when there is none. Throws `internal` when the file is damaged. */
  async read(): Promise<number | null> {
    let text: string;
    try {
      text = await readFile(this.#file, "utf8");
    } catch (error) {
      if (isMissing(error)) return null;
      throw error;
    }
    const periodNs = /^\{"version":1,"heartbeatNs":(\d+)\}$/.exec(text.trim())?.[1];
    if (periodNs !== undefined) return Number(periodNs);
    throw failure(
      "internal",
      `reading ${this.#file}: it is not the note of an upgrade; remove it, and set the period with "docker swarm update --dispatcher-heartbeat"`,
    );
  }

  async save(heartbeatNs: number): Promise<void> {
    await saveAtomically(this.#file, `${JSON.stringify({ version: 1, heartbeatNs })}\n`);
  }

  async forget(): Promise<void> {
    await rm(this.#file, { force: true });
  }
}
