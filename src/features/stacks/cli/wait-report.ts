/** Turns the states of a stack that a wait sees into events, each of which is reported once. */

import { type Cli, reportWarning } from "../../../cli/cli.ts";
import { command, getText, type Message, named, say } from "../../../lib/advice.ts";
import type { CauseCode } from "../../../lib/cause-codes.ts";
import type { ServiceJson } from "../../../specs/engine-types.ts";
import type { ServiceProgress } from "./progress.ts";
import type { DeployEvent, Report } from "./report/events.ts";
import type { StackFollower } from "./stack-follower.ts";
import { type StackState, selectMigrations } from "./stack-state.ts";
import { TaskOutput } from "./task-output.ts";

export class WaitReport {
  readonly #cli: Cli;
  readonly #isQuiet: boolean;
  readonly #output: TaskOutput;
  readonly #follower: StackFollower;
  readonly #report: Report;
  readonly #lastEvents = new Map<string, string>();
  readonly #shown = new Set<string>();
  readonly #warnings = new Set<string>();

  constructor(cli: Cli, follower: StackFollower, report: Report, isQuiet: boolean) {
    this.#cli = cli;
    this.#follower = follower;
    this.#report = report;
    this.#isQuiet = isQuiet;
    this.#output = new TaskOutput(cli, report);
  }

  /** Reports the event unless it is the last one that was reported for its subject. */
  say(subject: string, event: DeployEvent): void {
    const text = JSON.stringify(event);
    if (this.#lastEvents.get(subject) !== text) this.#report(event);
    this.#lastEvents.set(subject, text);
  }

  showProgress(all: readonly ServiceProgress[]): void {
    for (const progress of all) {
      this.#shown.add(progress.name);
      this.#report({ kind: "service", progress });
    }
  }

  /** Returns true if the output has a state of the service, which must then be kept current. */
  hasShown(service: string): boolean {
    return this.#shown.has(service);
  }

  /** Reports the warnings of the current tasks, each once. */
  showWarnings({ services, getTasks }: StackState): void {
    for (const service of services) {
      for (const { Status, DesiredState } of getTasks(service).current) {
        if (Status.Warning === undefined || DesiredState === "shutdown") continue;
        this.#warnOnce(
          "task-warning",
          say`service ${named("service", service.Spec.Name ?? "")}: ${Status.Warning}`,
          "",
        );
      }
    }
  }

  /**
   * Reports the output of the release steps and the awaited jobs that have started since `since`, and
   * warns about earlier ones that have failed since then.
   */
  async showSteps(services: readonly ServiceJson[], since: string): Promise<void> {
    for (const service of selectMigrations(services)) {
      const { Name: name = "" } = service.Spec;
      for (const task of await this.#follower.readTasks(service)) {
        if (task.OneOff === undefined && service.JobStatus === undefined) continue;
        const label = task.OneOff === undefined ? name : `${name} step ${task.OneOff.Step}`;
        const { State, Timestamp = "", Err } = task.Status;
        // A run that has waited begins with new tasks.
        if (task.DesiredState === "remove" && State === "shutdown") continue;
        if (Date.parse(task.CreatedAt ?? "") >= Date.parse(since)) {
          if (!this.#isQuiet) await this.#output.show(task, label);
        } else if (State === "failed" && Date.parse(Timestamp) >= Date.parse(since)) {
          const logs = command("service logs", { kind: "task", name: task.ID });
          this.#warnOnce(
            "earlier-migration-failed",
            say`${label} of an earlier deployment has failed meanwhile: ${Err ?? ""}; read ${logs}, and check what it has changed`,
          );
        }
      }
    }
  }

  #warnOnce(code: CauseCode, message: Message, prefix?: string): void {
    if (!this.#warnings.has(getText(message))) reportWarning(this.#cli, code, message, prefix);
    this.#warnings.add(getText(message));
  }

  close(): Promise<void> {
    return this.#output.close();
  }
}
