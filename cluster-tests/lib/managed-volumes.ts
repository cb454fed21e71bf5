/** Drives managed volumes in a test swarm through the `shoal` command. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import type { ManagedVolumeJson } from "../../src/features/volumes/model/volume-types.ts";
import { type Outcome, programs, run, until } from "./command.ts";
import type { Swarm } from "./swarm.ts";

export class ManagedVolumes {
  readonly #swarm: Swarm;
  /** The manager that receives the requests. */
  manager: string;

  constructor(swarm: Swarm) {
    this.#swarm = swarm;
    this.manager = swarm.managers[0] ?? "";
  }

  run(...args: string[]): Promise<Outcome> {
    const env = this.#swarm.dockerEnvironment(this.manager);
    return run(join(programs, "shoal"), args, { env, timeoutMs: 600_000 });
  }

  /** Runs a `shoal` command that must succeed, and returns its trimmed output. */
  async shoal(...args: string[]): Promise<string> {
    const { code, out, err } = await this.run(...args);
    if (code !== 0) throw new Error(`shoal ${args.join(" ")}: exit ${code}\n${out}${err}`);
    return out.trim();
  }

  get(name: string): Promise<ManagedVolumeJson> {
    return this.#swarm.api(this.manager, `/shoal/v1/volumes/${name}`);
  }

  /** Waits until the volume meets a condition, and returns it. */
  until(
    name: string,
    condition: (volume: ManagedVolumeJson) => boolean,
    timeoutMs = 60_000,
  ): Promise<ManagedVolumeJson> {
    const check = async () => {
      const volume = await this.get(name);
      if (!condition(volume)) throw new Error(JSON.stringify(volume));
      return volume;
    };
    return until(`volume ${name} to meet ${condition}`, check, timeoutMs);
  }

  /** Deploys a stack file, which is given as an object, with the Docker CLI. */
  async deploy(stack: string, file: object, ...flags: string[]): Promise<void> {
    const path = join(this.#swarm.storage, `${stack}.json`);
    await writeFile(path, JSON.stringify(file));
    const command = ["stack", "deploy", "-d", "--resolve-image=never", ...flags];
    await this.#swarm.docker(this.manager, ...command, "-c", path, stack);
  }

  /** Waits until `shoal service explain` matches a pattern, and returns its output. */
  explained(service: string, pattern: RegExp): Promise<string> {
    return until(`the explanation of ${service} to match ${pattern}`, async () => {
      const text = await this.shoal("service", "explain", service);
      if (!pattern.test(text)) throw new Error(text);
      return text;
    });
  }

  /** Runs the first command in quotes in `text` that matches, with its placeholders filled in. */
  follow(text: string, pattern: RegExp, values: Record<string, string> = {}): Promise<string> {
    const commands = [...text.matchAll(/"((?:shoal|docker) [^"]+)"/g)].map(([, line = ""]) => line);
    const command = commands.find((line) => pattern.test(line));
    if (command === undefined) throw new Error(`no command matches ${pattern} in: ${text}`);
    const [program, ...args] = command.split(" ").map((word) => values[word] ?? word);
    return program === "shoal" ? this.shoal(...args) : this.#swarm.docker(this.manager, ...args);
  }

  /** Returns the directory that contains a machine's volumes. */
  directory(machine: string): string {
    return join(this.#swarm.storage, "machines", machine, "data", "volumes");
  }

  dataDirectory(machine: string, name: string): string {
    return join(this.directory(machine), name, "_data");
  }
}

/** Returns the `--mount` flag for a managed volume at /data. */
export function managedMount(name: string, ...labels: readonly string[]): readonly string[] {
  const options = labels.map((label) => `,volume-label=${label}`).join("");
  return ["--mount", `source=${name},target=/data${options}`];
}
