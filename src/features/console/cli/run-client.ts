/** Follows one task of `shoal service run` from its creation to its removal. */
import type { Duplex } from "node:stream";
import { type Cli, warn } from "../../../cli/cli.ts";
import { CommandError } from "../../../cli/command.ts";
import { escapeLine } from "../../../cli/output/escape.ts";
import { pauseOrAbort } from "../../../cli/output/progress.ts";
import { isTransient, limitRequest, retry } from "../../../cli/polling.ts";
import { startFailure } from "../../../engine/containers/start-failure.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import type { CreatedRunJson, RunJson } from "../model/json.ts";
import { runLeaseMs, runPlacementMsMax, runRenewalMs, runStartMsMax } from "../model/limits.ts";
import { connectTerminal, type ProcessOptions, unusedDetachKeys } from "./process.ts";
import { Wait, waitForReadyTask } from "./ready-task.ts";

/** As with `docker run`, it means that the command did not run, or that its outcome is unknown. */
export const ownFailureExitCode = 125;

/** How often the task is checked while its output flows, because a lost node closes no connection. */
const checkIntervalMs = 2_000;
/** A task that still runs this long after its output has ended is attached again. */
const reattachMs = 3_000;
/** A command can ignore signals, so this one stops the task instead. */
const signalsMax = 3;
const removalMsMax = 10_000;

export class RunClient {
  readonly #cli: Cli;
  readonly #run: CreatedRunJson;
  readonly #path: string;
  readonly #end = new AbortController();
  /** Set once the command may be running. */
  #containerId: string | null = null;
  #signals = 0;

  constructor(cli: Cli, run: CreatedRunJson) {
    this.#cli = { ...cli, signal: AbortSignal.any([cli.signal, this.#end.signal]) };
    this.#run = run;
    this.#path = `/shoal/v1/runs/${run.ID}`;
  }

  /** Returns when the command has started. */
  async startDetached(): Promise<void> {
    await this.#own(async () => {
      const run = await this.#waitForContainer();
      if (run.Phase === "ended" && run.ExitCode === null) throw this.#toError(run);
    }, true);
  }

  /** Returns the exit code. */
  async runAttached(service: string, options: ProcessOptions): Promise<number> {
    return await this.#own(async () => {
      void this.#keepRenewing();
      if (this.#run.Woke) await this.#waitForService(service);
      let run = await this.#waitForContainer();
      if (run.Phase !== "ended") run = await this.#follow(run, options);
      if (options.AttachStdin) this.#cli.input().destroy();
      if (run.ExitCode === null) throw this.#toError(run);
      if (run.Message !== "") warn(this.#cli, `Task ${this.#run.Name}: ${escapeLine(run.Message)}`);
      return run.ExitCode;
    }, false);
  }

  /** Handles signals during `work`, and removes the task afterwards. */
  async #own<T>(work: () => Promise<T>, keepsOnSuccess: boolean): Promise<T> {
    const releaseSignals = this.#cli.handleSignals?.((signal) => this.#passSignal(signal));
    let isKept = false;
    try {
      const result = await work();
      isKept = keepsOnSuccess;
      return result;
    } catch (error) {
      throw this.#end.signal.aborted ? this.#end.signal.reason : error;
    } finally {
      this.#end.abort();
      releaseSignals?.();
      if (!isKept) await this.#remove();
    }
  }

  async #remove(): Promise<void> {
    const request = { signal: AbortSignal.timeout(removalMsMax) };
    await this.#cli
      .engine()
      .unversionedJson("DELETE", this.#path, request)
      .catch((error: unknown) => {
        warn(this.#cli, `Could not remove task ${this.#run.Name}: ${errorMessage(error)}`);
      });
  }

  #passSignal(signal: string): void {
    this.#signals += 1;
    if (this.#containerId === null || this.#signals >= signalsMax) {
      this.#end.abort(new CommandError(`Stopping task ${this.#run.Name}`, 130));
      return;
    }
    if (this.#signals === signalsMax - 1) warn(this.#cli, "Press Ctrl-C again to stop the task.");
    const path = `/shoal/v1/containers/${this.#containerId}/signal`;
    this.#cli
      .engine()
      .unversionedJson("POST", path, { query: { signal } })
      .catch((error: unknown) => {
        if (!this.#end.signal.aborted)
          warn(this.#cli, `Could not send ${signal}: ${errorMessage(error)}`);
      });
  }

  async #keepRenewing(): Promise<void> {
    const cli = this.#cli;
    for (let delayMs = runRenewalMs; !(await pauseOrAbort(delayMs, cli.signal));) {
      const signal = AbortSignal.any([cli.signal, AbortSignal.timeout(runRenewalMs)]);
      // The checks of the task report a lasting failure.
      delayMs = await cli
        .engine()
        .unversionedJson("POST", `${this.#path}/renew`, { signal })
        .then(
          () => runRenewalMs,
          () => checkIntervalMs,
        );
    }
  }

  /** The command may be the repair of a service that cannot start, so it runs in any case. */
  async #waitForService(service: string): Promise<void> {
    warn(this.#cli, `Waking service ${escapeLine(service)}`);
    await waitForReadyTask(this.#cli, service).catch((error: unknown) => {
      this.#cli.signal.throwIfAborted();
      warn(this.#cli, `Warning: ${errorMessage(error)}`);
    });
  }

  async #waitForContainer(): Promise<RunJson> {
    for (const wait = new Wait(this.#cli); ;) {
      const run = await this.#check();
      if (run.Phase !== "pending" && run.Phase !== "preparing") return run;
      const isUnplaceable = run.Phase === "pending" && run.Message !== "";
      const limitMs = isUnplaceable ? runPlacementMsMax : runStartMsMax;
      if (wait.elapsedMs >= limitMs) {
        throw failure(
          "failed-precondition",
          `task ${this.#run.Name} did not start in ${limitMs / 1_000} seconds: ${escapeLine(run.Message)}`,
        );
      }
      await wait.pause(run.Message);
    }
  }

  /** Attaches, which starts the command, and returns when the task has ended. */
  async #follow(created: RunJson, options: ProcessOptions): Promise<RunJson> {
    const path = `/containers/${created.ContainerID}`;
    for (let run = created, { AttachStdin } = options; ;) {
      const query = {
        stream: "1",
        stdout: "1",
        stderr: "1",
        stdin: AttachStdin ? "1" : null,
        detachKeys: unusedDetachKeys,
      };
      const stream = await this.#cli
        .engine()
        .upgrade(`${path}/attach`, { query, signal: this.#cli.signal })
        .catch((error: unknown) => {
          if (this.#containerId === null && !isTransient(error)) throw error;
          return null;
        });
      let isComplete = false;
      if (stream !== null) {
        this.#containerId = created.ContainerID;
        const output = connectTerminal(
          this.#cli,
          stream,
          { ...options, AttachStdin },
          `${path}/resize`,
        );
        void this.#closeIfLost(stream);
        isComplete = await output;
        // The end of a connection closes the input of a process without a terminal.
        AttachStdin &&= options.Tty;
      }
      run = await this.#check();
      for (
        const wait = new Wait(this.#cli);
        run.Phase !== "ended" && wait.elapsedMs < reattachMs;
        run = await this.#check()
      ) {
        await wait.pause();
      }
      if (run.Phase === "ended" && (isComplete || run.ExitCode === null)) return run;
      if (this.#containerId !== null) {
        warn(
          this.#cli,
          `Lost the connection to task ${this.#run.Name}, so its output may be incomplete. "shoal service logs ${this.#run.ID}" shows all of it.`,
        );
      }
      if (run.Phase === "ended") return run;
    }
  }

  /** Closes the stream of a task that has ended without an exit, because nothing else would. */
  async #closeIfLost(stream: Duplex): Promise<void> {
    while (!(await pauseOrAbort(checkIntervalMs, this.#cli.signal)) && !stream.destroyed) {
      const run = await this.#check().catch((error: unknown) => this.#end.abort(error));
      if (run?.Phase === "ended" && run.ExitCode === null) stream.destroy();
    }
  }

  /** Bears with a manager that restarts for as long as the task would survive it. */
  async #check(): Promise<RunJson> {
    const cli = this.#cli;
    cli.signal.throwIfAborted();
    return await retry(cli, runLeaseMs, () =>
      cli.engine().unversionedJson<RunJson>("GET", this.#path, { signal: limitRequest(cli) }),
    );
  }

  #toError({ Message, StartFailed }: RunJson): CommandError {
    const exitCode = StartFailed ? startFailure(new Error(Message)).exitCode : null;
    const isShellCode = exitCode === 126 || exitCode === 127;
    return new CommandError(
      `task ${this.#run.Name} has ended: ${escapeLine(Message)}`,
      isShellCode ? exitCode : ownFailureExitCode,
    );
  }
}
