/** Helpers for the tests of volume backups. */
import { join } from "node:path";
import type { ManagedVolumeJson } from "../../src/features/volumes/model/volume-types.ts";
import { type Outcome, programs, run } from "./command.ts";
import type { Swarm } from "./swarm.ts";

/** The time limit for a command that backs up or restores a volume on a busy host. */
const commandMsMax = 170_000;

/** Runs the `shoal` command against one manager. */
export class BackupCommands {
  readonly #swarm: Swarm;
  readonly #manager: string;

  constructor(swarm: Swarm, manager: string) {
    this.#swarm = swarm;
    this.#manager = manager;
  }

  run(...args: string[]): Promise<Outcome> {
    const host = `unix://${this.#swarm.socket(this.#manager)}`;
    return run(join(programs, "shoal"), ["-H", host, ...args], { timeoutMs: commandMsMax });
  }

  /** Runs a `shoal volume` command that must succeed, and returns its trimmed output. */
  async volume(...args: string[]): Promise<string> {
    const { code, out, err } = await this.run("volume", ...args);
    if (code !== 0) throw new Error(`shoal volume ${args.join(" ")}: exit ${code}\n${out}${err}`);
    return out.trim();
  }

  async inspect(name: string): Promise<ManagedVolumeJson> {
    return JSON.parse(await this.volume("inspect", name))[0];
  }

  async createSecret(name: string, variables: Readonly<Record<string, string>>): Promise<void> {
    const text = Object.entries(variables).map(([key, value]) => `${key}="${value}"\n`);
    const args = ["secret", "create", name, "-"];
    const { code, err } = await this.#swarm.dockerRun(this.#manager, args, text.join(""));
    if (code !== 0) throw new Error(`creating secret ${name}: ${err}`);
  }
}
