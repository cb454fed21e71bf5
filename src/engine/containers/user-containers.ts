/** The life of containers that users make: started any number of times with the same files, until they are removed. */
import { after, type Clock, type InstantMs } from "../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import type { Container } from "../../model/container.ts";
import type { NativeContainer, NativeExit } from "../../wire/native.ts";
import type { KeyedQueue } from "../keyed-queue.ts";
import { isNative, type NativeCore } from "../native-core.ts";
import type { Volumes } from "../volumes/volumes.ts";
import {
  dieAttributes,
  getStartTime,
  lostExit,
  runDurationMs,
  toContainerExit,
  toExitedFields,
} from "./exit.ts";
import { nativeHealthcheck } from "./health.ts";
import type { ContainerNetworks } from "./networks.ts";
import type { PendingAttachments } from "./pending-attachments.ts";
import type { ContainerRecords } from "./records.ts";
import { nextDelayMs, restartDelayMs, startsWithDaemon } from "./restarts.ts";
import type { ContainerRuns } from "./runs.ts";
import { joinedContainerId } from "./shared-namespaces.ts";
import { startFailure } from "./start-failure.ts";
import type { ContainerTable, Entry } from "./table.ts";

export interface UserContainersOptions {
  readonly native: NativeCore;
  readonly table: ContainerTable;
  readonly records: ContainerRecords;
  readonly volumes: Volumes;
  readonly networks: ContainerNetworks;
  readonly runs: ContainerRuns;
  readonly attachments: PendingAttachments;
  /** By container. */
  readonly turns: KeyedQueue;
  readonly clock: Clock;
  readonly log: Log;
  /** Told of each end before anybody else. */
  readonly onEnd: (containerId: string) => void;
}

/** Facts of a container that end with this process. */
interface Life {
  /** Its program has been started, and the core has not told its end. */
  expectsEnd: boolean;
  /** Forgets the start that is planned; null: none is. */
  cancelRestart: (() => void) | null;
  /** Wait before this run, in milliseconds; 0: it was started by hand. */
  waitedMs: number;
  /** Its user restarts it: its end is not the end of it. */
  isBetweenRuns: boolean;
  /** The disk was full when it ended: the core alone can tell the end to the next daemon. */
  isEndUnwritten: boolean;
}

export class UserContainers {
  readonly #options: UserContainersOptions;
  readonly #lives = new Map<string, Life>();
  #isShuttingDown = false;

  constructor(options: UserContainersOptions) {
    this.#options = options;
  }

  /** False: it runs already. Rejects in docker's words; then it is as before, with the reason. */
  async start(id: string): Promise<boolean> {
    return await this.#options.turns.take(id, async () => {
      const entry = this.#options.table.require(id);
      if (entry.container.state === "running") return false;
      if (this.#isShuttingDown) {
        throw failure("unavailable", `cannot start container ${id}: the host is shutting down`);
      }
      this.#forgetRestart(id);
      entry.container = { ...entry.container, restartCount: 0, stoppedByUser: false };
      await this.#run(entry);
      return true;
    });
  }

  /** Its restart policy is not to start it again: a user ends it. True: it waited for its next start, and has ended with this. */
  async letEnd(id: string): Promise<boolean> {
    const { table, turns } = this.#options;
    return await turns.take(id, async () => {
      const entry = table.require(id);
      const waited = entry.container.restarting === true;
      this.#forgetRestart(id);
      table.change(entry, { stoppedByUser: true, restarting: false });
      await this.#note(entry, waited);
      return waited;
    });
  }

  /** Refuses further starts, and waits for those in progress. Restart policies apply again in the next daemon. */
  async blockStarts(): Promise<void> {
    const { table, turns } = this.#options;
    this.#isShuttingDown = true;
    await Promise.all(table.containers().map(({ id }) => turns.take(id, async () => {})));
  }

  /** Stops it with `stop` and starts it again. */
  async restart(id: string, stop: () => Promise<unknown>): Promise<void> {
    const life = this.#lifeOf(id);
    life.isBetweenRuns = true;
    try {
      await stop();
      await this.start(id);
    } finally {
      life.isBetweenRuns = false;
    }
    this.#options.table.publish(id, "restart", {});
  }

  async remove(id: string, keepsVolumes: boolean): Promise<void> {
    await this.#options.turns.take(id, async () => {
      const entry = this.#options.table.find(id);
      if (entry !== undefined) await this.#remove(entry, keepsVolumes);
    });
  }

  /** The core tells the end of a run, perhaps not for the first time. */
  async exited({ container: { id } }: Entry, exit: NativeExit): Promise<void> {
    const life = this.#lifeOf(id);
    if (!life.expectsEnd) return;
    life.expectsEnd = false;
    await this.#options.turns.take(id, async () => {
      const entry = this.#options.table.find(id);
      if (entry?.container.state === "running") await this.#end(entry, exit);
    });
  }

  /** Makes our record and what the core has the same. `isFirst`: since this process began. Rejects only while the core is away. */
  async meet({ container: { id } }: Entry, isFirst: boolean): Promise<void> {
    try {
      await this.#options.turns.take(id, () => this.#meet(id, isFirst));
    } catch (error) {
      if (error instanceof ShoalError && error.code === "unavailable") throw error;
      this.#options.log.error({ id, error: errorMessage(error) }, "taking a container over failed");
    }
  }

  async #meet(id: string, isFirst: boolean): Promise<void> {
    const entry = this.#options.table.find(id);
    if (entry === undefined) return;
    const there = await this.#askCore(id);
    entry.existsInCore = there !== null;
    if (there !== null && isFirst && hasUnknownRun(entry.container, there)) {
      await this.#takeOver(entry, there);
    }
    if (entry.container.state === "running") {
      if (there?.status === "running" || there?.status === "paused") {
        return this.#goOn(entry, there, isFirst);
      }
      await this.#end(entry, there?.exit ?? lostExit(this.#options.clock.now()));
    } else if (!this.#lifeOf(id).isEndUnwritten) {
      // Its start was given up when the core died, or its end is known.
      await this.#options.runs.delete(entry);
    }
    // Removed with its end.
    if (this.#options.table.find(id) !== entry) return;
    const { container } = entry;
    if (container.host?.autoRemove && (container.state === "exited" || container.error !== "")) {
      await this.#remove(entry, false);
    } else if (isFirst && this.#lifeOf(id).cancelRestart === null && startsWithDaemon(container)) {
      this.#planRestart(entry, nextDelayMs(0));
    }
  }

  async #run(entry: Entry): Promise<void> {
    const { table, records, runs, clock } = this.#options;
    const before = entry.container;
    const { id } = before;
    const life = this.#lifeOf(id);
    try {
      await runs.prepare(entry);
      life.expectsEnd = true;
      // Before the start: a quick program must not end before it has begun.
      const startedAt = clock.now();
      await runs.start(id);
      entry.exit = null;
      table.change(entry, runOf(before, startedAt));
      // One that starts again by itself has to be known as running after a crash of the machine.
      await records.save(entry.container, before.host?.restart.name !== "no");
      table.publish(id, "start", {});
      await runs.openAttachments(id);
    } catch (error) {
      life.expectsEnd = false;
      await this.#notStarted(entry, before, error);
    }
  }

  /** Leaves a container as it was, with the reason, and throws that. */
  async #notStarted(entry: Entry, before: Container, cause: unknown): Promise<never> {
    const { table, records, runs, attachments, log } = this.#options;
    const { exitCode, error } = startFailure(cause);
    table.change(entry, {
      state: before.state,
      restarting: false,
      health: null,
      pid: 0,
      networks: [],
      ports: [],
      exitCode,
      error: error.message,
    });
    await runs.release(entry, this.#lifeOf(before.id).isEndUnwritten);
    attachments.end(before.id);
    try {
      if (before.host?.autoRemove) await this.#remove(entry, false);
      else await records.save(entry.container, true);
    } catch (problem) {
      log.warn({ id: before.id, error: errorMessage(problem) }, "after a container did not start");
    }
    throw error;
  }

  /** Records the end durably before the core forgets it, and before anybody hears of it. */
  async #end(entry: Entry, exit: NativeExit): Promise<void> {
    const { table, records, runs, log } = this.#options;
    const { id } = entry.container;
    const life = this.#lifeOf(id);
    life.expectsEnd = false;
    const ended = { ...entry.container, ...toExitedFields(exit) };
    const end = { exitCode: exit.exitCode, ranMs: runDurationMs(ended), waitedMs: life.waitedMs };
    const waitMs = life.isBetweenRuns ? null : restartDelayMs(ended, end);
    const { restartCount = 0 } = ended;
    const changes: Partial<Container> = {
      ...toExitedFields(exit),
      networks: [],
      ports: [],
      restarting: waitMs !== null,
      restartCount: waitMs === null || this.#isShuttingDown ? restartCount : restartCount + 1,
    };
    try {
      await records.save({ ...ended, ...changes }, true);
      life.isEndUnwritten = false;
    } catch (error) {
      // A full disk must not hide an end.
      log.error({ id, error: errorMessage(error) }, "recording an exit failed");
      life.isEndUnwritten = true;
    }
    this.#options.onEnd(id);
    await runs.release(entry, life.isEndUnwritten);
    entry.exit = toContainerExit(exit, ended.error);
    entry.container = { ...entry.container, ...changes };
    table.publish(id, "die", dieAttributes(entry.container));
    table.notify(entry);
    if (waitMs !== null) this.#planRestart(entry, waitMs);
    else if (entry.container.host?.autoRemove && !life.isBetweenRuns) {
      await this.#remove(entry, false);
    }
  }

  #planRestart(entry: Entry, waitMs: number): void {
    const { id } = entry.container;
    const { clock, turns, table, log } = this.#options;
    const life = this.#lifeOf(id);
    const start = async () => {
      // Somebody else was faster.
      if (table.find(id) !== entry || life.cancelRestart !== cancel || this.#isShuttingDown) return;
      life.cancelRestart = null;
      life.waitedMs = waitMs;
      try {
        await this.#run(entry);
      } catch (error) {
        log.warn({ id, error: errorMessage(error) }, "starting a container again failed");
        if (!this.#isTemporary(entry, error)) return;
        this.#planRestart(entry, nextDelayMs(waitMs));
      }
    };
    table.change(entry, { restarting: true });
    const cancel = clock.wakeAt(after(clock.now(), waitMs), () => void turns.take(id, start));
    life.cancelRestart = cancel;
  }

  /** A core or a network that is away, a full disk, or a container whose namespaces it shares and that starts too, says nothing about it. */
  #isTemporary({ container: { host } }: Entry, error: unknown): boolean {
    const others = [host?.networkMode, host?.pidMode, host?.ipcMode].map((mode) =>
      this.#options.table.find(joinedContainerId(mode ?? "") ?? ""),
    );
    return (
      (error instanceof ShoalError && error.code === "unavailable") ||
      /no space left on device/i.test(errorMessage(error)) ||
      others.some((other) => other?.container.restarting === true)
    );
  }

  #forgetRestart(id: string): void {
    const life = this.#lifeOf(id);
    life.cancelRestart?.();
    life.cancelRestart = null;
    life.waitedMs = 0;
  }

  async #remove(entry: Entry, keepsVolumes: boolean): Promise<void> {
    const { table, records, volumes, runs, networks, attachments } = this.#options;
    const { id } = entry.container;
    this.#forgetRestart(id);
    entry.removing = true;
    try {
      await runs.delete(entry);
      await networks.release(id);
      await volumes.detach(entry.container, keepsVolumes);
      await records.remove(id);
    } finally {
      entry.removing = false;
    }
    attachments.end(id);
    table.publish(id, "destroy", {});
    table.drop(entry);
    this.#lives.delete(id);
  }

  /** The daemon died before it had noted that this container was started. */
  async #takeOver(entry: Entry, { createdAtMs, startedAtMs }: NativeContainer): Promise<void> {
    const { table } = this.#options;
    const startedAt = (startedAtMs ?? createdAtMs) as InstantMs;
    entry.exit = null;
    table.change(entry, runOf(entry.container, startedAt));
    await this.#note(entry, true);
  }

  /** Writes the record, if the disk has room: what is noted has happened, or has to happen, all the same. */
  async #note({ container }: Entry, durable: boolean): Promise<void> {
    const { records, log } = this.#options;
    await records.save(container, durable).catch((error: unknown) => {
      log.error({ id: container.id, error: errorMessage(error) }, "a container's record is behind");
    });
  }

  /** It has run on while the daemon or the core was away. */
  #goOn(entry: Entry, there: NativeContainer, isFirst: boolean): void {
    this.#lifeOf(entry.container.id).expectsEnd = true;
    if (isFirst) this.#options.networks.adopt(entry.container);
    entry.exit = null;
    this.#options.table.change(entry, {
      paused: there.status === "paused",
      startedAt: getStartTime(entry.container, there),
      pid: there.pid,
      health: there.health,
    });
  }

  async #askCore(id: string): Promise<NativeContainer | null> {
    try {
      return await this.#options.native.call("state", { containerId: id });
    } catch (error) {
      if (isNative(error, "not-found")) return null;
      throw error;
    }
  }

  #lifeOf(id: string): Life {
    const known = this.#lives.get(id);
    if (known !== undefined) return known;
    const life: Life = {
      expectsEnd: false,
      cancelRestart: null,
      waitedMs: 0,
      isBetweenRuns: false,
      isEndUnwritten: false,
    };
    this.#lives.set(id, life);
    return life;
  }
}

/** Fields of a container whose program has just been started. */
function runOf({ healthcheck }: Container, startedAt: InstantMs): Partial<Container> {
  const isChecked = nativeHealthcheck(healthcheck) !== null;
  return {
    state: "running",
    paused: false,
    restarting: false,
    startedAt,
    exitCode: 0,
    oomKilled: false,
    error: "",
    health: isChecked ? { status: "starting", failingStreak: 0, results: [] } : null,
  };
}

/** Whether the core had a run of the container that its record does not tell. One with an error was given up: that was told. */
function hasUnknownRun(
  { error, finishedAt, state }: Container,
  { exit, startedAtMs }: NativeContainer,
): boolean {
  if (state === "running" || startedAtMs === null || error !== "") return false;
  return exit === null || exit.finishedAtMs !== finishedAt;
}
