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
        this.#warnOnce(`service ${service.Spec.Name}: ${Status.Warning}`);
      }
    }
  }

  /**
   * Prints the output of the release steps and the awaited jobs that have started since `since`, and
   * warns about earlier ones that have failed since then.
   */
  async showSteps(services: readonly ServiceJson[], since: string): Promise<void> {
    for (const service of selectMigrations(services)) {
      const { Name: name = "" } = service.Spec;
      for (const task of await fetchTasks(this.#cli, service)) {
        if (task.OneOff === undefined && service.JobStatus === undefined) continue;
        const label = task.OneOff === undefined ? name : `${name} step ${task.OneOff.Step}`;
        const { State, Timestamp = "", Err } = task.Status;
        // A run that has waited begins with new tasks.
        if (task.DesiredState === "remove" && State === "shutdown") continue;
        if (Date.parse(task.CreatedAt ?? "") >= Date.parse(since)) {
          if (!this.#isQuiet) await this.#output.show(task, label);
        } else if (State === "failed" && Date.parse(Timestamp) >= Date.parse(since)) {
          this.#warnOnce(
            `WARNING: ${label} of an earlier deployment has failed meanwhile: ${Err}; read "docker service logs ${task.ID}", and check what it has changed`,
          );
        }
      }
    }
  }

  #warnOnce(line: string): void {
    if (!this.#warnings.has(line)) warn(this.#cli, escapeLine(line));
    this.#warnings.add(line);
  }

  close(): Promise<void> {
    return this.#output.close();
  }
}
