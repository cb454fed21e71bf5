/**
 * The agent's part of a host shutdown. The leader moves the tasks, and the agent stops those that
 * remain.
 */
import { type Clock, monotonic } from "../lib/clock.ts";
import type { Log } from "../lib/log.ts";
import { isTerminal } from "../model/task-state.ts";
import { pollUntil } from "./poll.ts";
import type { Session } from "./session.ts";
import type { Signal } from "./signal.ts";
import type { StatusReports } from "./status-reports.ts";
import type { TaskRunner } from "./task-runner.ts";

/**
 * How long the leader may take to store the notice or the final task statuses. It is long enough
 * for an election.
 */
export const leaderReplyMs = 10_000;
/** How long tasks keep serving while their replacements start. */
export const handOverMs = 30_000;

export interface HostShutdownOptions {
  readonly clock: Clock;
  readonly log: Log;
  readonly session: Pick<Session, "send" | "problem">;
  readonly reports: Pick<StatusReports, "areStored">;
  readonly runners: ReadonlyMap<string, TaskRunner>;
  readonly noticeStored: Signal;
}

export class HostShutdown {
  readonly #options: HostShutdownOptions;
  readonly #clock: Clock;
  #hasBegun = false;

  constructor(options: HostShutdownOptions) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
  }

  get hasBegun(): boolean {
    return this.#hasBegun;
  }

  /**
   * Sends the shutdown notice if the shutdown has begun. A new session needs it, because its hello
   * may have been sent before the shutdown began.
   */
  repeatNotice(): void {
    if (this.#hasBegun) this.#options.session.send({ kind: "host-shutdown" });
  }

  /**
   * Notifies the leader, and resolves when it has requested every task to stop. The leader does
   * that only after all nodes have removed the task from load balancing.
   */
  async handOver(): Promise<void> {
    const { log, noticeStored } = this.#options;
    this.#hasBegun = true;
    this.repeatNotice();
    if (!(await this.#waitForLeader(() => noticeStored.hasFired, leaderReplyMs))) {
      log.warn({}, "no leader confirmed the shutdown, so tasks stop without a handover");
      return;
    }
    const areAllStopping = () => this.#unfinishedRunners().every((runner) => runner.isStopping);
    if (!(await this.#waitForLeader(areAllStopping, handOverMs))) {
      log.warn({}, "the handover did not finish, so the remaining tasks stop now");
    }
  }

  /**
   * Stops all tasks and waits up to `timeoutMs` for them to end. It then waits until the leader has
   * stored their statuses.
   */
  async stopTasks(timeoutMs: number): Promise<void> {
    const { runners, reports, noticeStored } = this.#options;
    for (const runner of runners.values()) runner.shutDown();
    await pollUntil(this.#clock, () => this.#unfinishedRunners().length === 0, timeoutMs);
    if (noticeStored.hasFired) await this.#waitForLeader(() => reports.areStored, leaderReplyMs);
  }

  #unfinishedRunners(): readonly TaskRunner[] {
    return [...this.#options.runners.values()].filter(({ status }) => !isTerminal(status.state));
  }

  /**
   * Waits for a condition that depends on the leader. It gives up early if no manager is reachable.
   */
  async #waitForLeader(isDone: () => boolean, timeoutMs: number): Promise<boolean> {
    const { session } = this.#options;
    await pollUntil(this.#clock, () => isDone() || session.problem !== null, timeoutMs);
    return isDone();
  }
}
