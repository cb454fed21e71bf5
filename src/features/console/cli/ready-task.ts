/** Wakes a service, and waits until one of its tasks is ready. */

import { type Cli, warn } from "../../../cli/cli.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { pauseOrAbort } from "../../../cli/output/progress.ts";
import { isTransient, limitRequest } from "../../../cli/polling.ts";
import { command, say } from "../../../lib/advice.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import type { ReadyTaskJson } from "../model/json.ts";
import { readyTaskMsMax } from "../model/limits.ts";

export type ReadyTask = NonNullable<ReadyTaskJson["Task"]>;

const pollMsMin = 20;
const pollMsMax = 500;
/** A shorter wait prints nothing. */
const quietMs = 3_000;

/** Paces the polls of one wait, and prints each new reason for it to stderr. */
export class Wait {
  readonly #cli: Cli;
  readonly #startedAt: number;
  #printed = "";

  constructor(cli: Cli) {
    this.#cli = cli;
    this.#startedAt = cli.now();
  }

  get elapsedMs(): number {
    return this.#cli.now() - this.#startedAt;
  }

  /** Throws after Ctrl-C. */
  async pause(reason = ""): Promise<void> {
    const { signal } = this.#cli;
    if (reason !== "" && reason !== this.#printed && this.elapsedMs >= quietMs) {
      warn(this.#cli, `Waiting: ${escapeLine(reason)}`);
      this.#printed = reason;
    }
    await pauseOrAbort(Math.min(pollMsMax, pollMsMin + this.elapsedMs / 20), signal);
    signal.throwIfAborted();
  }
}

/** `reference` is a service, `SERVICE.SLOT` or the name of a task. */
export async function waitForReadyTask(
  cli: Cli,
  reference: string,
  wait: Wait = new Wait(cli),
): Promise<ReadyTask> {
  const [service = "", ...rest] = reference.split(".");
  const path = `/shoal/v1/services/${encodeURIComponent(service)}`;
  const query = { slot: rest.join(".") || null };
  for (let hasAnswered = false, hasWoken = false; ;) {
    let reason = "";
    try {
      const signal = limitRequest(cli);
      const found = await cli
        .engine()
        .unversionedJson<ReadyTaskJson>("GET", `${path}/ready-task`, { query, signal });
      if (found.Task !== null) return found.Task;
      [hasAnswered, reason] = [true, found.Waiting];
      if (found.NeedsWake) {
        if (!hasWoken) warn(cli, `Waking service ${escapeLine(found.ServiceName)}`);
        hasWoken = true;
        await cli.engine().unversionedJson("POST", `${path}/wake`, { signal });
      }
    } catch (error) {
      // A wrong address, or a node that is no manager, is reported at once.
      if (!hasAnswered || !isTransient(error)) throw error;
      reason = errorMessage(error);
    }
    if (wait.elapsedMs >= readyTaskMsMax) {
      const name = escapeLine(service);
      throw failure(
        "failed-precondition",
        say`no task of service ${name} became ready in ${readyTaskMsMax / 1_000} seconds: ${escapeLine(reason)}; run ${command("service explain", name)} to see why`,
      );
    }
    await wait.pause(reason);
  }
}
