/** Formats the output of `service logs`, with each line prefixed by its task's name. */

import type { TaskJson } from "../../specs/engine-types.ts";
import type { Cli } from "../cli.ts";
import { escapeLine } from "./escape.ts";
import { readFrames } from "./stdcopy.ts";
import { NameResolver } from "./tasks.ts";
import { shortId } from "./units.ts";

export interface ServiceLogOptions {
  readonly raw: boolean;
  readonly noTrunc: boolean;
  readonly noResolve: boolean;
  readonly noTaskIds: boolean;
  readonly details: boolean;
  readonly timestamps: boolean;
  /** The number of digits in the highest slot number, used to align the names. */
  readonly slotDigits: number;
}
const contextKeys = {
  node: "com.docker.swarm.node.id",
  service: "com.docker.swarm.service.id",
  task: "com.docker.swarm.task.id",
} as const;

/**
 * Writes a service's log stream until it ends. The stream must be requested with `details=1`, so
 * that each line identifies its task.
 */
export async function writeServiceLogs(
  cli: Cli,
  source: AsyncIterable<Buffer>,
  options: ServiceLogOptions,
): Promise<void> {
  const names = new TaskNames(cli, options);
  /** The task whose line each stream has begun, and not ended. */
  const unfinished: Record<string, string | undefined> = {};
  for await (const { stream, payload } of readFrames(source)) {
    const out = stream === "stdout" ? cli.raw.out : cli.raw.err;
    // Each message has its own details, also if it continues a line.
    for (const text of payload.toString("utf8").match(/[^\n]*\n|[^\n]+/g) ?? []) {
      const { taskId, prefix, message } = await parseMessage(text, names, options);
      if (unfinished[stream] === taskId) out.write(message);
      else out.write(`${unfinished[stream] === undefined ? "" : "\n"}${prefix}${message}`);
      unfinished[stream] = text.endsWith("\n") ? undefined : taskId;
    }
  }
}

async function parseMessage(
  line: string,
  names: TaskNames,
  options: ServiceLogOptions,
): Promise<{ readonly taskId: string; readonly prefix: string; readonly message: string }> {
  const parts = line.split(" ");
  const time = options.timestamps ? `${parts.shift() ?? ""} ` : "";
  const details = new Map<string, string>();
  for (const detail of (parts.shift() ?? "").split(",")) {
    const separatorIndex = detail.indexOf("=");
    if (separatorIndex > 0)
      details.set(
        decodeURIComponent(detail.slice(0, separatorIndex)),
        decodeURIComponent(detail.slice(separatorIndex + 1)),
      );
  }
  const message = parts.join(" ");
  const taskId = details.get(contextKeys.task) ?? "";
  if (options.raw) return { taskId, prefix: time, message };
  const name = await names.resolve(details);
  for (const key of Object.values(contextKeys)) details.delete(key);
  const extraDetails =
    options.details && details.size > 0
      ? `${[...details].map(([key, value]) => `${key}=${value}`).join(",")} `
      : "";
  return { taskId, prefix: `${time}${escapeLine(`${name}    | ${extraDetails}`)}`, message };
}

/**
 * Resolves and caches task names such as `web.1.abcdefghijkl@host`. Names are padded to align slot
 * numbers of different lengths.
 */
class TaskNames {
  readonly #cli: Cli;
  readonly #options: ServiceLogOptions;
  readonly #names: NameResolver;
  readonly #cache = new Map<string, string>();
  constructor(cli: Cli, options: ServiceLogOptions) {
    this.#cli = cli;
    this.#options = options;
    this.#names = new NameResolver(cli, options.noResolve);
  }
  async resolve(details: ReadonlyMap<string, string>): Promise<string> {
    const taskId = details.get(contextKeys.task) ?? "";
    const cached = this.#cache.get(taskId);
    if (cached !== undefined) return cached;
    const node = await this.#names.node(details.get(contextKeys.node) ?? "");
    const task = await this.#cli.engine().json<TaskJson>("GET", `/tasks/${taskId}`);
    const service = await this.#names.service(details.get(contextKeys.service) ?? "");
    const slot = task.Slot || task.OneOff ? String(task.Slot ?? 0) : "";
    const slotOrNode = slot === "" ? (task.NodeID ?? "") : slot;
    let name = this.#options.noResolve ? taskId : `${service}.${slotOrNode}`;
    if (!this.#options.noResolve && !this.#options.noTaskIds) {
      name += `.${this.#options.noTrunc ? taskId : shortId(taskId)}`;
    }
    const padding =
      slot === "" ? "" : " ".repeat(Math.max(0, this.#options.slotDigits - slot.length));
    const fullName = `${name}@${node}${padding}`;
    this.#cache.set(taskId, fullName);
    return fullName;
  }
}
