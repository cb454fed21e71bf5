/** Judges when jobs and release steps run, by comparing the journal with the operator's commands. */
import { parse } from "yaml";
import type { JournalEntry } from "../journal.ts";
import { BrokenPromise } from "../promises.ts";

/** A command that allows a service's job, or each of its steps, to run once. */
interface Request {
  readonly service: string;
  /** It is null if the command leaves the release to the service's spec. */
  readonly release: string | null;
  readonly usedSteps: Set<number>;
}

const stackOfName = (service: string) => service.slice(0, service.lastIndexOf("_"));

export class RunJudge {
  readonly #journal: readonly JournalEntry[];
  #judgedCount: number;
  #requests: Request[] = [];
  /** The steps that have succeeded, as `SERVICE:RELEASE:STEP`. */
  readonly #succeeded = new Set<string>();
  /** The version of each stack's schema. */
  readonly #schemas = new Map<string, number>();
  /** The services that were told to return to a revision, which may be one whose migration failed. */
  readonly #reverted = new Set<string>();
  /** True once data may lack steps. Scaling to the same count is then an update that runs them. */
  #hasOlderData = false;

  /** The journal may have the entries of earlier episodes. */
  constructor(journal: readonly JournalEntry[]) {
    this.#journal = journal;
    this.#judgedCount = journal.length;
  }

  /** Call it before a command runs, because one that seems to fail may still take effect. */
  noteCommand(words: readonly string[], input = ""): void {
    if (words.includes("--dry-run")) return;
    const [command, last = ""] = [words.slice(1, 3).join(" "), words.at(-1)];
    const allow = (service: string, release: string | null) =>
      this.#requests.push({ service, release, usedSteps: new Set() });
    if (command === "stack deploy") {
      for (const [name, release] of listReleases(input)) allow(`${last}_${name}`, release);
    }
    if (command === "service create") allow(words[words.indexOf("--name") + 1] ?? "", null);
    if (command === "service update" || command === "service resume") allow(last, null);
    if (/^(volume (restore|promote|adopt|forget)|swarm create)$/.test(command))
      this.#hasOlderData = true;
    if (command === "service scale" && this.#hasOlderData) allow(last.replace(/=.*/, ""), null);
    if (command === "service rollback" && words.includes("--to")) this.#reverted.add(last);
  }

  /** In a swarm at rest, no earlier command can still cause a run. */
  forgetRequests(): void {
    this.#requests = [];
  }

  /** Judges the entries that have arrived since the last call. */
  check(): void {
    while (this.#judgedCount < this.#journal.length) {
      const entry = this.#journal[this.#judgedCount++];
      if (entry?.event === "begin") this.#judgeRun(entry);
      if (entry?.event === "end") this.#recordSuccess(entry);
      if (entry?.event === "serve") this.#judgeServer(entry);
    }
  }

  #judgeRun(entry: JournalEntry): void {
    const { service, release, step } = entry;
    const open = this.#requests.filter(
      (request) => request.service === service && !request.usedSteps.has(step),
    );
    const request =
      open.find((one) => one.release === release) ?? open.find((one) => one.release === null);
    request?.usedSteps.add(step);
    const details = JSON.stringify(entry);
    if (request === undefined && step === 0) {
      const kind = entry.schema === 0 ? "a one-off job" : "a migration job";
      throw new BrokenPromise("jobs", `${kind} ran without a request`, details);
    }
    if (request === undefined)
      throw new BrokenPromise("steps", "a release step ran without a request", details);
    if (step > 1 && !this.#succeeded.has(`${service}:${release}:${step - 1}`))
      throw new BrokenPromise("steps", "a release step ran before an earlier one", details);
  }

  #recordSuccess({ service, release, step, schema }: JournalEntry): void {
    this.#succeeded.add(`${service}:${release}:${step}`);
    const stack = stackOfName(service);
    this.#schemas.set(stack, Math.max(schema, this.#schemas.get(stack) ?? 0));
  }

  #judgeServer(entry: JournalEntry): void {
    const { service, release, schema, stepCount } = entry;
    if (this.#reverted.has(service)) return;
    const details = JSON.stringify(entry);
    if (stepCount > 0 && !this.#succeeded.has(`${service}:${release}:${stepCount}`))
      throw new BrokenPromise("steps", "a task started before its release steps", details);
    if (schema > (this.#schemas.get(stackOfName(service)) ?? 0))
      throw new BrokenPromise("steps", "a task started before the migration it awaits", details);
  }
}

/** Returns the name and the release of each service of a stack file. */
function listReleases(text: string): readonly (readonly [string, string])[] {
  type Services = Record<string, { environment?: { RELEASE?: string } }>;
  const file = parse(text, { uniqueKeys: false }) as { services?: Services } | null;
  return Object.entries(file?.services ?? {}).map(([name, { environment }]) => [
    name,
    environment?.RELEASE ?? "",
  ]);
}
