/** Runs the log archive of a node: its settings, its timers and its connections. */

import { join } from "node:path";
import type { Duplex } from "node:stream";
import { readChecked, writeChecked } from "../../../io/files/checked-json.ts";
import { after, isTrusted, monotonic, wakeAligned } from "../../../lib/clock.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { SerialQueue } from "../../../lib/serial-queue.ts";
import type { DiskSpace } from "../../../model/disk-level.ts";
import {
  type ArchiveRequest,
  defaultLogAssignment,
  type LogAssignment,
} from "../../../wire/logs.ts";
import { nodeSearchesMax } from "../model/limits.ts";
import { createTaskFilter } from "../model/selector.ts";
import type { LoggedTask } from "../model/task-log.ts";
import { type ArchiveOptions, LogArchive } from "./archive.ts";
import { CopyReceiver } from "./copy-receiver.ts";
import { CopySender, copyIntervalMs, type SenderOptions } from "./copy-sender.ts";
import { FrameChannel } from "./frames.ts";
import { Scanner } from "./scan/scanner.ts";
import { NodeSearch } from "./search.ts";
import { Sweeper } from "./sweeper.ts";

const sweepIntervalMs = 5_000;

export interface NodeLogsOptions extends ArchiveOptions, Pick<SenderOptions, "connect"> {
  readonly readSpace: () => Promise<DiskSpace>;
  readonly scanner?: Scanner;
}

export class NodeLogs {
  readonly archive: LogArchive;
  readonly sweeper: Sweeper;
  readonly sender: CopySender;
  readonly #options: NodeLogsOptions;
  readonly #receiver: CopyReceiver;
  readonly #scanner: Scanner;
  readonly #saves = new SerialQueue();
  readonly #cancelTimers = new Map<string, () => void>();
  #assignment: LogAssignment = defaultLogAssignment;
  #sweepProblem: string | null = null;
  #searches = 0;
  #isStopped = false;

  constructor(options: NodeLogsOptions) {
    const { readSpace, clock, connect, findTask, membership } = options;
    const archive = new LogArchive(options);
    const assignment = () => this.#assignment;
    const isAssigned = (taskId: string) => findTask(taskId) !== undefined;
    const nodeId = () => membership()?.nodeId ?? null;
    const isPartnerOf = (originId: string) => this.#assignment.origins.includes(originId);
    this.#options = options;
    this.archive = archive;
    const getExpiryMs = () => this.#getExpiryMs();
    const shared = { archive, getExpiryMs, clock };
    this.sweeper = new Sweeper({ ...shared, settings: assignment, isAssigned, readSpace });
    this.sender = new CopySender({ ...shared, assignment, nodeId, connect });
    this.#receiver = new CopyReceiver({ archive, isPartnerOf, readSpace });
    this.#scanner = options.scanner ?? new Scanner();
  }

  /** Restores the last assignment, so that a node without a leader keeps the swarm's retention. */
  async loadAssignment(): Promise<void> {
    const saved = await readChecked(this.#assignmentPath()).catch((error: unknown) => {
      this.#options.log.warn({ error: errorMessage(error) }, "reading the log settings failed");
      return null;
    });
    if (saved !== null) this.#assignment = saved as LogAssignment;
  }

  start(): void {
    this.#repeat("sweep", sweepIntervalMs, () => this.#sweep());
    this.#repeat("copy", copyIntervalMs, () => this.sender.sendRound());
  }

  stop(): void {
    this.#isStopped = true;
    for (const cancel of this.#cancelTimers.values()) cancel();
    this.sender.close();
    this.#scanner.close();
  }

  assign(assignment: LogAssignment): void {
    if (JSON.stringify(assignment) === JSON.stringify(this.#assignment)) return;
    this.#assignment = assignment;
    this.#saves
      .run(() => writeChecked(this.#assignmentPath(), assignment))
      .catch((error: unknown) =>
        this.#options.log.warn({ error: errorMessage(error) }, "saving the log settings failed"),
      );
  }

  /** Ends the copies when the node leaves its swarm. The files stay until they expire. */
  leave(): void {
    this.assign({ ...this.#assignment, needsCopy: false, partner: null, origins: [] });
  }

  /** Returns the warnings for `docker info`. */
  warnings(): readonly string[] {
    const [copyProblem, sweepProblem] = [this.sender.findProblem(), this.#sweepProblem];
    return [
      ...(copyProblem ? [`WARNING: The logs of this node have no copy: ${copyProblem}.`] : []),
      ...(sweepProblem ? [`WARNING: Maintaining the log archive fails: ${sweepProblem}.`] : []),
    ];
  }

  acceptCopies(connection: Duplex, nodeId: string): void {
    this.#receiver.accept(new FrameChannel(connection), nodeId);
  }

  acceptManager(connection: Duplex): void {
    const channel = new FrameChannel(connection);
    void channel.serve(() => this.#answer(channel));
  }

  async #answer(channel: FrameChannel): Promise<void> {
    const { message: request } = await channel.receive<ArchiveRequest>();
    const matches = createTaskFilter(request.selector);
    const clusterId = this.#options.membership()?.clusterId;
    const isSelected = (task: LoggedTask) => task.clusterId === clusterId && matches(task);
    if (request.kind === "remove") {
      return await channel.send(await this.sweeper.remove(request.selector, isSelected));
    }
    if (this.#searches >= nodeSearchesMax) {
      throw failure("unavailable", `it already serves ${nodeSearchesMax} searches`);
    }
    const isRedundant = this.#receiver.isRedundant.bind(this.#receiver);
    const context = { archive: this.archive, scanner: this.#scanner, isSelected, isRedundant };
    this.#searches++;
    await new NodeSearch(context, request, channel).run().finally(() => this.#searches--);
  }

  /** Returns the time before which archived files have expired. */
  #getExpiryMs(): number {
    const { clock } = this.#options;
    const { retentionMs } = this.#assignment;
    if (retentionMs === 0) return Number.POSITIVE_INFINITY;
    const expiryMs = clock.now() - retentionMs;
    return isTrusted(clock) ? expiryMs : Number.NEGATIVE_INFINITY;
  }

  async #sweep(): Promise<number> {
    const error = await this.sweeper.sweep().then(() => null, errorMessage);
    if (error !== null && this.#sweepProblem === null) {
      this.#options.log.warn({ error }, "maintaining the log archive failed");
    }
    this.#sweepProblem = error;
    return sweepIntervalMs;
  }

  /** `work` returns the delay before its next run. */
  #repeat(name: string, delayMs: number, work: () => Promise<number>): void {
    if (this.#isStopped) return;
    const clock = monotonic(this.#options.clock);
    const run = () => void work().then((nextMs) => this.#repeat(name, nextMs, work));
    const cancel =
      delayMs % 1_000 === 0 && delayMs > 0
        ? wakeAligned(clock, delayMs, run)
        : clock.wakeAt(after(clock.now(), delayMs), run);
    this.#cancelTimers.set(name, cancel);
  }

  #assignmentPath(): string {
    return join(this.#options.root, "settings.json");
  }
}
