/** Keeps the copies of images while this node is the leader. It has no timer while all copies exist. */

import { after, type Clock, type InstantMs, monotonic } from "../../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../../lib/errors.ts";
import type { Log } from "../../../lib/log.ts";
import type { Steps } from "../../../lib/steps.ts";
import { managersHaveLevel } from "../../../manager/common/feature-levels.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { readPinned } from "../../../store/pinned-reads.ts";
import type { Action, Change, Proposer, Store, View } from "../../../store/types.ts";
import { describeNodes, readChange } from "../control/changes.ts";
import {
  type CopyJob,
  type ImagePlan,
  listCandidates,
  listNeededImages,
  planImage,
  writeRecord,
} from "../control/plan.ts";
import { type ImageNodes, type Read, type Replies, surveyImages } from "./survey.ts";

/** The changes of this period share a pass. */
const passDelayMs = 500;
/** The number of images that one pass examines, and of rows that it removes. */
const imagesPerPassMax = 100;
/** @limit Builds: Images that the swarm copies to a second node at the same time. */
const jobsMax = 2;
/** The pause before a failure is tried again. It doubles up to `retryMsMax`. */
const retryMsMin = 5_000;
const retryMsMax = 300_000;

export interface KeeperOptions {
  readonly store: Store;
  readonly proposer: Proposer;
  readonly nodes: ImageNodes;
  /** Executes a long read, which the daemon does in time slices. */
  readonly run: <T>(steps: Steps<T>) => T | Promise<T>;
  readonly clock: Clock;
  readonly log: Log;
  /** It is aborted at the end of the term. */
  readonly signal: AbortSignal;
}

/** What the leader remembers about a reference. A new leader asks the nodes again. */
interface Entry {
  isCurrent: boolean;
  state: ImagePlan["state"];
  isStale: boolean;
  retryAt: InstantMs | null;
  failureCount: number;
  readonly attempts: Map<string, string | null>;
  /** The copy that waits for its turn. */
  job: CopyJob | null;
}

/** Resolves at the end of the term, and rejects only for a bug. */
export function keepImageCopies(options: KeeperOptions): Promise<void> {
  if (options.signal.aborted) return Promise.resolve();
  return new Promise((resolve, reject) => new Keeper(options, reject).start(resolve));
}

class Keeper {
  readonly #options: KeeperOptions;
  readonly #clock: Clock;
  readonly #onBug: (error: unknown) => void;
  /** The entries by reference. Those of current images come first. */
  #entries = new Map<string, Entry>();
  readonly #copying = new Set<string>();
  #areNeedsStale = true;
  /** The state of the nodes on which the entries are based. */
  #nodeStates = "";
  #isPassing = false;
  #wantsPass = false;
  #failedPassCount = 0;
  #timer: { readonly at: InstantMs; readonly cancel: () => void } | null = null;

  constructor(options: KeeperOptions, onBug: (error: unknown) => void) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
    this.#onBug = onBug;
  }

  start(onEnd: () => void): void {
    const { store, signal } = this.#options;
    const unwatch = store.watch(({ changes }) => {
      for (const change of changes) this.#observe(change);
    });
    signal.addEventListener("abort", () => {
      unwatch();
      this.#timer?.cancel();
      onEnd();
    });
    this.#requestPass();
  }

  #observe(change: Change): void {
    const effect = readChange(change);
    if (effect === null) return;
    let isRelevant = effect.kind === "needs" || effect.kind === "nodes";
    this.#areNeedsStale ||= isRelevant;
    for (const reference of effect.references) {
      const entry = this.#entries.get(reference);
      if (entry === undefined) continue;
      if (effect.kind === "task" && (entry.state === "held" || entry.state === "registry"))
        continue;
      if (effect.kind === "needs") entry.attempts.clear();
      entry.isStale = isRelevant = true;
    }
    if (isRelevant) this.#requestPass();
  }

  #requestPass(): void {
    if (this.#isPassing) this.#wantsPass = true;
    else this.#wakeAt(after(this.#clock.now(), passDelayMs));
  }

  #wakeAt(at: InstantMs): void {
    if (this.#options.signal.aborted || (this.#timer !== null && this.#timer.at <= at)) return;
    this.#timer?.cancel();
    const cancel = this.#clock.wakeAt(at, () => {
      this.#timer = null;
      this.#runPass().catch(this.#onBug);
    });
    this.#timer = { at, cancel };
  }

  async #runPass(): Promise<void> {
    const { store, log, signal } = this.#options;
    // The upgrade of the last manager changes its row, which starts the next pass.
    if (!managersHaveLevel(store.view(), featureLevels.imageCopies)) return;
    this.#isPassing = true;
    this.#wantsPass = false;
    try {
      await this.#pass();
      this.#failedPassCount = 0;
      this.#scheduleNextPass();
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof ShoalError)) throw error;
      log.warn({ error: error.message }, "recording the copies of images failed; trying again");
      this.#areNeedsStale = true;
      this.#wakeAt(this.#findRetryTime(this.#failedPassCount++));
    } finally {
      this.#isPassing = false;
    }
  }

  async #pass(): Promise<void> {
    const { store, nodes, run, signal } = this.#options;
    const read: Read = async (steps) => await run(readPinned(store, steps));
    const removals = this.#areNeedsStale ? await read((view) => this.#readNeeds(view)) : [];
    const batch = this.#takeBatch();
    try {
      const references = new Map([...batch].map(([key, { isCurrent }]) => [key, isCurrent]));
      const survey = await surveyImages(read, nodes, references, signal);
      const writes = await read((view) => this.#plan(view, batch, survey));
      this.#startJobs();
      await this.#write([...removals, ...writes]);
    } catch (error) {
      for (const entry of batch.values()) entry.isStale = true;
      throw error;
    }
  }

  /** Updates the entries, and returns the removals of the rows that nothing needs. */
  *#readNeeds(view: View): Steps<readonly Action[]> {
    this.#areNeedsStale = false;
    const nodeStates = yield* describeNodes(view);
    const haveNodesChanged = nodeStates !== this.#nodeStates;
    this.#nodeStates = nodeStates;
    const entries = new Map<string, Entry>();
    for (const [reference, isCurrent] of yield* listNeededImages(view)) {
      const entry = this.#entries.get(reference) ?? createEntry(isCurrent);
      if (entry.state !== "registry" && (haveNodesChanged || entry.isCurrent !== isCurrent)) {
        entry.isStale = true;
        entry.failureCount = 0;
        entry.attempts.clear();
      }
      entry.isCurrent = isCurrent;
      entries.set(reference, entry);
    }
    this.#entries = entries;
    const unneeded = [...view.table("imageCopies").all()].filter(({ id }) => !entries.has(id));
    if (unneeded.length > imagesPerPassMax) this.#areNeedsStale = this.#wantsPass = true;
    return unneeded
      .slice(0, imagesPerPassMax)
      .flatMap(({ id }) => writeRecord(view, id, null) ?? []);
  }

  #takeBatch(): ReadonlyMap<string, Entry> {
    const now = this.#clock.now();
    const batch = new Map<string, Entry>();
    for (const [reference, entry] of this.#entries) {
      if (entry.retryAt !== null && entry.retryAt <= now) {
        entry.retryAt = null;
        entry.failureCount++;
        entry.attempts.clear();
        entry.isStale = true;
      }
      if (!entry.isStale || batch.size >= imagesPerPassMax) continue;
      entry.isStale = false;
      batch.set(reference, entry);
    }
    return batch;
  }

  *#plan(view: View, batch: ReadonlyMap<string, Entry>, survey: Replies): Steps<readonly Action[]> {
    const candidates = batch.size === 0 ? [] : listCandidates(view);
    const writes: Action[] = [];
    for (const [reference, entry] of batch) {
      const { isCurrent, attempts } = entry;
      const replies = survey.images.get(reference) ?? new Map();
      const plan = planImage(view, candidates, { reference, isCurrent, replies, attempts });
      entry.state = plan.state;
      // The end of a copy makes the entry stale, so the replies may be older than that copy.
      const isBusy = this.#copying.has(reference) || entry.isStale;
      entry.job = isBusy ? null : plan.job;
      const hasFailed =
        plan.state === "short" ||
        (plan.state === "unknown" && survey.incomplete.has(reference)) ||
        (plan.state === "held" && hasUnindexedHolder(plan, attempts));
      if (!hasFailed) entry.failureCount = 0;
      if (!hasFailed || isBusy || plan.job !== null) entry.retryAt = null;
      else entry.retryAt ??= this.#findRetryTime(entry.failureCount);
      const write = writeRecord(view, reference, plan.record);
      if (write !== null) writes.push(write);
      yield;
    }
    return writes;
  }

  async #write(actions: readonly Action[]): Promise<void> {
    if (actions.length === 0) return;
    const { results } = await this.#options.proposer.propose(actions.map((action) => [action]));
    if (results.every(({ ok }) => ok)) return;
    throw failure("unavailable", "a node has removed an image meanwhile");
  }

  #startJobs(): void {
    for (const [reference, entry] of this.#entries) {
      if (this.#copying.size >= jobsMax || this.#options.signal.aborted) return;
      if (entry.job !== null) this.#copy(reference, entry, entry.job).catch(this.#onBug);
    }
  }

  async #copy(reference: string, entry: Entry, { nodeId, order }: CopyJob): Promise<void> {
    const { store, nodes, log, signal } = this.#options;
    entry.job = null;
    this.#copying.add(reference);
    const fields = { image: reference, node: nodeId };
    try {
      const node = store.view().table("nodes").get(nodeId);
      await (node && nodes.copy(node, order, signal));
      entry.attempts.set(nodeId, null);
      if (node !== undefined) log.info(fields, "a node keeps a copy of an image");
    } catch (error) {
      if (signal.aborted) return;
      if (!(error instanceof ShoalError)) throw error;
      entry.attempts.set(nodeId, errorMessage(error));
      log.warn({ ...fields, error: error.message }, "copying an image to another node failed");
    } finally {
      this.#copying.delete(reference);
    }
    (this.#entries.get(reference) ?? entry).isStale = true;
    this.#startJobs();
    this.#requestPass();
  }

  #scheduleNextPass(): void {
    const soon = after(this.#clock.now(), passDelayMs);
    if (this.#wantsPass) this.#wakeAt(soon);
    for (const { isStale, retryAt } of this.#entries.values()) {
      const at = isStale ? soon : retryAt;
      if (at !== null) this.#wakeAt(at);
    }
  }

  #findRetryTime(failureCount: number): InstantMs {
    return after(this.#clock.now(), Math.min(retryMsMin * 2 ** failureCount, retryMsMax));
  }
}

function createEntry(isCurrent: boolean): Entry {
  const fresh = { isStale: true, retryAt: null, failureCount: 0, job: null };
  return { ...fresh, isCurrent, state: "unknown", attempts: new Map() };
}

/** Returns true if a node that has the image has failed to store its names. */
function hasUnindexedHolder({ record }: ImagePlan, attempts: Entry["attempts"]): boolean {
  return record?.nodeIds.some((id) => typeof attempts.get(id) === "string") === true;
}
