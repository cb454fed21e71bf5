/** Prints what happens to a stack while a command waits for it. */
import { type Cli, printLine, warn } from "../../../cli/cli.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import type { ServiceJson } from "../../../specs/engine-types.ts";
import type { ServiceProgress } from "./progress.ts";
import { fetchTasks, type StackState, selectMigrations } from "./stack-state.ts";
import { TaskOutput } from "./task-output.ts";

export class WaitReport {
  readonly #cli: Cli;
  readonly #isQuiet: boolean;
  readonly #output: TaskOutput;
  readonly #lastLines = new Map<string, string>();
  readonly #warnings = new Set<string>();

  constructor(cli: Cli, isQuiet: boolean) {
    this.#cli = cli;
    this.#isQuiet = isQuiet;
    this.#output = new TaskOutput(cli);
  }

  /** Prints the line unless it is the last one that was printed for its subject. */
  say(subject: string, line: string): void {
    if (!this.#isQuiet && this.#lastLines.get(subject) !== line)
      printLine(this.#cli, escapeLine(line));
    this.#lastLines.set(subject, line);
  }

  showProgress(progress: readonly ServiceProgress[]): void {
    for (const { name, text } of progress) this.say(`service ${name}`, `${name}: ${text}`);
  }

  /** Prints the warnings of the current tasks, each once. */
  showWarnings({ services, getTasks }: StackState): void {
    for (const service of services) {
      for (const { Status, DesiredState } of getTasks(service).current) {
        if (Status.Warning === undefined || DesiredState === "shutdown") continue;
        const line = `service ${service.Spec.Name}: ${Status.Warning}`;
        if (!this.#warnings.has(line)) warn(this.#cli, escapeLine(line));
        this.#warnings.add(line);
      }
    }
  }

  /** Prints the output of the release steps and the awaited jobs that have started since `since`. */
  async showSteps(services: readonly ServiceJson[], since: string): Promise<void> {
    for (const service of this.#isQuiet ? [] : selectMigrations(services)) {
      const { Name: name = "" } = service.Spec;
      for (const task of await fetchTasks(this.#cli, service, since)) {
        if (task.OneOff !== undefined)
          await this.#output.show(task, `${name} step ${task.OneOff.Step}`);
        else if (service.JobStatus !== undefined) await this.#output.show(task, name);
      }
    }
  }

  close(): Promise<void> {
    return this.#output.close();
  }
}
