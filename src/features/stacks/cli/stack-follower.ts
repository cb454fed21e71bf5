/** Knows the state of a stack during a wait. It follows the stack's events, or polls a daemon that has none. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Cli } from "../../../cli/cli.ts";
import { DaemonError } from "../../../cli/client.ts";
import { readJsonLines } from "../../../cli/output/json-lines.ts";
import { isTransient } from "../../../cli/polling.ts";
import { failure } from "../../../lib/errors.ts";
import type { ServiceJson, TaskJson } from "../../../specs/engine-types.ts";
import { type StackEventJson, syncIntervalMsMax } from "../model/stack-events.ts";
import type { RevisionJson } from "../model/stack-plan.ts";
import { stackPath } from "./deploy.ts";
import {
  fetchHistory,
  fetchStack,
  fetchTasks,
  type StackState,
  selectTasks,
  toStackState,
} from "./stack-state.ts";

const pollIntervalMs = 500;
/** A stream that is silent for this long has lost its manager. */
const silenceMsMax = 30_000;

interface Snapshot {
  readonly history: RevisionJson[];
  readonly services: ServiceJson[];
  readonly tasks: TaskJson[];
  readonly current: TaskJson[];
}

/** A read throws if the stream has ended and cannot be opened again. */
export class StackFollower {
  readonly #cli: Cli;
  readonly #stack: string;
  readonly #closing = new AbortController();
  /** Null while no stream is open. */
  #snapshot: Snapshot | null = null;
  #syncedAt = 0;
  #isPolling = false;
  #hasNews = false;
  #onNews: () => void = () => {};

  constructor(cli: Cli, stack: string) {
    this.#cli = cli;
    this.#stack = stack;
  }

  /** The last time at which the state was known to be current. */
  get confirmedAt(): number {
    return this.#isPolling ? this.#cli.now() : this.#syncedAt;
  }

  async readHistory(): Promise<RevisionJson[]> {
    return (await this.#read())?.history ?? (await fetchHistory(this.#cli, this.#stack));
  }

  async readState(): Promise<StackState> {
    const snapshot = await this.#read();
    if (snapshot === null) return await fetchStack(this.#cli, this.#stack);
    const { services, tasks, current } = snapshot;
    const live = tasks.filter(({ DesiredState }) => ["running", "ready"].includes(DesiredState));
    return await toStackState(this.#cli, services, live, current);
  }

  /** Returns the tasks of a service that were created at or after `since`, oldest first. */
  async readTasks(service: ServiceJson, since?: string): Promise<TaskJson[]> {
    const snapshot = await this.#read();
    if (snapshot === null) return await fetchTasks(this.#cli, service, since);
    return selectTasks(
      snapshot.tasks.filter(({ ServiceID }) => ServiceID === service.ID),
      since,
    );
  }

  /** Waits until the stack may have changed, but not long, because a wait also depends on the time. */
  async pause(): Promise<void> {
    if (!this.#hasNews) {
      const news = new Promise<void>((resolve) => {
        this.#onNews = resolve;
      });
      const signal = AbortSignal.any([this.#cli.signal, this.#closing.signal]);
      await Promise.race([news, sleep(pollIntervalMs, undefined, { signal })]);
    }
    this.#hasNews = false;
    this.#cli.signal.throwIfAborted();
  }

  close(): void {
    this.#closing.abort();
  }

  async #read(): Promise<Snapshot | null> {
    if (this.#snapshot !== null || this.#isPolling) return this.#snapshot;
    try {
      return await new Promise<Snapshot>((resolve, reject) => this.#follow(resolve).catch(reject));
    } catch (error) {
      if (!(error instanceof DaemonError) || isTransient(error)) throw error;
      // The daemon is an earlier release or dockerd, or it has an error that a poll gets too.
      this.#isPolling = true;
      return null;
    }
  }

  /** Always throws in the end. */
  async #follow(onSync: (snapshot: Snapshot) => void): Promise<never> {
    const cli = this.#cli;
    const silence = new AbortController();
    const signal = AbortSignal.any([cli.signal, this.#closing.signal, silence.signal]);
    let heardAt = cli.now();
    const watchdog = setInterval(() => {
      if (cli.now() - heardAt >= silenceMsMax) silence.abort();
    }, syncIntervalMsMax).unref();
    const rows = new Map<string, Exclude<StackEventJson, { Type: "sync" }>>();
    let hasChanged = true;
    try {
      const path = stackPath(this.#stack, "events");
      const response = await cli.engine().unversionedStream("GET", path, { signal });
      for await (const event of readJsonLines<StackEventJson>(response)) {
        heardAt = cli.now();
        if (event.Type === "sync") this.#syncedAt = heardAt;
        if (event.Type !== "sync") {
          if (event.Object === null) rows.delete(`${event.Type} ${event.ID}`);
          else rows.set(`${event.Type} ${event.ID}`, event);
          hasChanged = true;
        } else if (hasChanged) {
          this.#snapshot = toSnapshot([...rows.values()]);
          [hasChanged, this.#hasNews] = [false, true];
          onSync(this.#snapshot);
          this.#onNews();
        }
      }
      throw failure("unavailable", "the manager has ended the stream of the stack's events");
    } catch (error) {
      if (!silence.signal.aborted) throw error;
      throw failure("unavailable", `the manager has sent nothing for ${silenceMsMax / 1000} s`);
    } finally {
      clearInterval(watchdog);
      this.#snapshot = null;
    }
  }
}

function toSnapshot(rows: readonly Exclude<StackEventJson, { Type: "sync" }>[]): Snapshot {
  const list = <T>(type: string, from = rows) =>
    from.flatMap((row) => (row.Type === type ? [row.Object as T] : []));
  return {
    history: list<RevisionJson>("revision").sort((a, b) => a.Revision - b.Revision),
    services: list("service"),
    tasks: list("task"),
    current: list(
      "task",
      rows.filter(({ IsUpToDate }) => IsUpToDate),
    ),
  };
}
