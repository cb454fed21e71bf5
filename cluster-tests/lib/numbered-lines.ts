/** Services whose tasks print numbered lines, and the check that a log has each of them once. */
import { join } from "node:path";
import { expect } from "vitest";
import type { LogLineRecord } from "../../src/features/logs/model/search.ts";
import { type Outcome, programs, run } from "./command.ts";
import type { Swarm } from "./swarm.ts";

export type Line = Pick<LogLineRecord, "TaskID" | "Text">;

/** A task prints `line 1`, `line 2` and so on. When it is stopped, it prints `end` with the last number. */
const script =
  'trap "stop=1" TERM; i=0; while [ -z "$stop" ]; do i=$((i+1)); echo line $i; usleep 20000; done; echo end $i';

export class NumberedLines {
  readonly #swarm: Swarm;
  readonly manager: string;

  constructor(swarm: Swarm) {
    this.#swarm = swarm;
    this.manager = swarm.managers[0] ?? "";
  }

  readonly docker = (...args: string[]): Promise<string> =>
    this.#swarm.docker(this.manager, ...args);

  readonly shoal = (...args: string[]): Promise<Outcome> =>
    run(join(programs, "shoal"), args, { env: this.#swarm.dockerEnvironment(this.manager) });

  async create(name: string, ...flags: string[]): Promise<void> {
    const create = ["service", "create", "-d", "--no-resolve-image", "--name", name];
    await this.docker(...create, ...flags, "busybox", "sh", "-c", script);
  }

  async search(...args: string[]): Promise<Outcome & { lines: readonly LogLineRecord[] }> {
    const outcome = await this.shoal("logs", "--format", "json", ...args);
    return { ...outcome, lines: parseLines(outcome.out) };
  }

  /** Reads the lines with the Docker CLI. The first field is the task's full name. */
  async readWithDocker(service: string, ...flags: string[]): Promise<readonly Line[]> {
    const out = await this.docker("service", "logs", "--no-trunc", ...flags, service);
    return parseDockerLines(out);
  }
}

/** Ignores a last line that is incomplete. */
export function parseLines(out: string): readonly LogLineRecord[] {
  return out
    .split("\n")
    .slice(0, -1)
    .map((text) => JSON.parse(text));
}

export function parseDockerLines(out: string): readonly Line[] {
  const matches = [...out.matchAll(/^\w+\.\d+\.(\w{25})@\S+ +\| (.*)$/gm)];
  return matches.map(([, TaskID = "", Text = ""]) => ({ TaskID, Text }));
}

/** Expects each task's lines to count from 1 without a gap or a repeat. Returns the tasks that have ended. */
export function checkNumbers(lines: readonly Line[]): readonly string[] {
  const counts = new Map<string, number>();
  const ended: string[] = [];
  for (const { TaskID, Text } of lines) {
    const isEnd = Text.startsWith("end");
    const count = (counts.get(TaskID) ?? 0) + (isEnd ? 0 : 1);
    expect(`${TaskID} ${Text}`).toBe(`${TaskID} ${isEnd ? "end" : "line"} ${count}`);
    counts.set(TaskID, count);
    if (isEnd) ended.push(TaskID);
  }
  return ended.sort();
}
