/** Fills a manager's store from the spools of the nodes. Each manager does this for itself, without a leader. */
import { type Clock, isTrusted, monotonic, waitAtMost } from "../../../lib/clock.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { featureLevels, hasLevel } from "../../../model/feature-level.ts";
import type { Node } from "../../../model/node.ts";
import type { View } from "../../../store/types.ts";
import { hostnameOf } from "../../volumes/control/lookup.ts";
import {
  type Batch,
  type HistoryReplies,
  type HistoryRequest,
  subjectKinds,
} from "../model/batch.ts";
import { roundNodesMax, sampleSeconds } from "../model/limits.ts";
import type { Delivery, HistoryStore } from "./history-store.ts";

export type AskNode = <R extends HistoryRequest>(
  node: Node,
  request: R,
) => Promise<HistoryReplies[R["kind"]]>;

export interface CollectorOptions {
  readonly store: HistoryStore;
  readonly clusterId: string;
  readonly nodeId: string;
  readonly view: () => View;
  readonly ask: AskNode;
  readonly clock: Clock;
}

/** The replies of this many nodes are in memory together, and are stored in one write. */
const groupNodesMax = 25;
/** A round does not wait longer for a node. A later round stores its reply. */
const replyWaitMs = 1_000;
const refreshWaitMs = 2_000;
const refreshPauseMs = 2_000;
const comparisonIntervalMs = 3_600_000;
const comparisonRetryMs = 55_000;
/** It is enough for a whole spool. */
const passesMax = 100;

interface Contact {
  /** When the node was last asked, and when it last answered, in Unix seconds. */
  askedAt: number;
  answeredAt: number;
  problem: string | null;
  isPending: boolean;
  reply: (Delivery & { readonly hasMore: boolean }) | null;
}

export class Collector {
  readonly #options: CollectorOptions;
  readonly #contacts = new Map<string, Contact>();
  /** When the blocks are next compared with each other manager's, on the monotonic clock. */
  readonly #comparisons = new Map<string, number>();
  #round: Promise<void> | null = null;
  #refreshedAt = Number.NEGATIVE_INFINITY;
  #problem: string | null = null;
  #isCopying = false;
  #isStopped = false;

  constructor(options: CollectorOptions) {
    this.#options = options;
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** Reads what the nodes have measured. It never rejects. */
  collect(measureAt: number | null = null): Promise<void> {
    this.#round ??= this.#runRound(measureAt)
      .then(() => null, errorMessage)
      .then((problem) => {
        this.#problem = problem;
        this.#round = null;
      });
    return this.#round;
  }

  /** Has the nodes of a small swarm measure now, so that an answer includes the current minute. */
  async refresh(): Promise<void> {
    const { clock, view } = this.#options;
    const nowMs = monotonic(clock).now();
    const isDue = nowMs - this.#refreshedAt >= refreshPauseMs;
    if (view().table("nodes").size > groupNodesMax) return;
    if (isDue) this.#refreshedAt = nowMs;
    const run = async () => {
      await this.#round;
      if (isDue) await this.collect(Math.floor(this.#now()));
    };
    await waitAtMost(clock, refreshWaitMs, run());
  }

  /** Says what a range that ends at `until` lacks. A cause can name files, so only admins get it. */
  listWarnings(until: number, isAdmin: boolean): string[] {
    const because = (cause: string) => (isAdmin ? `: ${cause}.` : ".");
    const warnings =
      this.#problem === null
        ? []
        : [`This manager cannot store new metrics${because(this.#problem)}`];
    if (this.#isCopying)
      warnings.push("This manager is still copying the history from another one.");
    for (const node of this.#options.view().table("nodes").all()) {
      const { problem = null, answeredAt = 0 } = this.#contacts.get(node.id) ?? {};
      const isRetired =
        node.state === "down" &&
        (node.spec.availability === "drain" || node.silence?.hasLeft === true);
      if (problem === null || isRetired || until <= answeredAt - sampleSeconds) continue;
      warnings.push(
        `The latest metrics of node ${hostnameOf(node)} are missing${because(problem)}`,
      );
    }
    return warnings;
  }

  async #runRound(measureAt: number | null): Promise<void> {
    const { store, clusterId, view, clock } = this.#options;
    if (clock.findDoubt?.()?.kind === "offset")
      throw failure("unavailable", "its clock differs from those of the other nodes");
    await store.open(clusterId);
    if (measureAt === null) await this.#compareWithManagers();
    const hasNode = (id: string) => view().table("nodes").get(id) !== undefined;
    for (const id of this.#contacts.keys()) if (!hasNode(id)) this.#contacts.delete(id);
    const due = [...view().table("nodes").all()]
      .filter(({ description }) => description !== null)
      .map((node) => ({ node, contact: this.#getContact(node.id) }))
      .sort((a, b) => a.contact.askedAt - b.contact.askedAt)
      .slice(0, roundNodesMax);
    while (due.length > 0) {
      let group = due.splice(0, groupNodesMax);
      for (let pass = 0; group.length > 0 && pass < passesMax && !this.#isStopped; pass++) {
        await waitAtMost(
          clock,
          replyWaitMs,
          Promise.all(group.map(({ node, contact }) => this.#ask(node, contact, measureAt))),
        );
        const replies = group.flatMap(({ contact }) => contact.reply ?? []);
        const unfinished = group.filter(({ contact }) => contact.reply?.hasMore);
        for (const { contact } of group) {
          contact.reply = null;
          if (contact.isPending) contact.problem ??= "it has not answered yet";
        }
        if (this.#isStopped) return;
        if (replies.some(({ batches }) => batches.length > 0))
          await store.add(replies, this.#now(), hasNode);
        group = unfinished;
      }
    }
  }

  async #ask(node: Node, contact: Contact, measureAt: number | null): Promise<void> {
    const { store, ask, clock } = this.#options;
    // A reply that came too late for its round is stored first, and the node is then asked again.
    contact.reply &&= { ...contact.reply, hasMore: true };
    if (contact.isPending || contact.reply !== null) return;
    contact.askedAt = this.#now();
    contact.isPending = true;
    try {
      if (node.state === "down") throw failure("unavailable", "it is down");
      if (!hasLevel(node, featureLevels.history))
        throw failure("unavailable", "it runs an earlier release");
      const { source, now, batches, hasMore } = await ask(node, {
        kind: "batches",
        cursor: store.findCursor(node.id),
        measureAt,
      });
      const offsetMinutes = isTrusted(clock) ? Math.round((this.#now() - now) / sampleSeconds) : 0;
      const accepted = batches.map((batch) => acceptBatch(batch, node));
      contact.reply = {
        nodeId: node.id,
        source: String(source),
        batches: accepted,
        shift: offsetMinutes * sampleSeconds,
        hasMore,
      };
      contact.answeredAt = this.#now();
      contact.problem = null;
    } catch (error) {
      contact.problem = errorMessage(error);
    }
    contact.isPending = false;
  }

  /** Gives a new manager the past, and one that was away what the spools no longer have. */
  async #compareWithManagers(): Promise<void> {
    const { store, view, ask, nodeId, clock } = this.#options;
    for (const node of [...view().table("nodes").by("manager", "yes")]) {
      const nowMs = monotonic(clock).now();
      const isPeer =
        node.id !== nodeId && node.state === "ready" && hasLevel(node, featureLevels.history);
      if (!isPeer || this.#isStopped || nowMs < (this.#comparisons.get(node.id) ?? nowMs)) continue;
      try {
        await store.copyFrom(await ask(node, { kind: "inventory" }), async (name) => {
          this.#isCopying = true;
          // The cursors have moved back, so a reply that is under way would skip batches.
          for (const [id, contact] of this.#contacts)
            this.#contacts.set(id, { ...contact, isPending: false, reply: null });
          return Buffer.from((await ask(node, { kind: "block", name })).base64, "base64");
        });
        this.#comparisons.set(node.id, nowMs + comparisonIntervalMs);
      } catch {
        // The rest of the round reports a manager that cannot be reached, and a disk that fails.
        this.#comparisons.set(node.id, nowMs + comparisonRetryMs);
      }
      this.#isCopying = false;
    }
  }

  #getContact(nodeId: string): Contact {
    const contact = this.#contacts.get(nodeId) ?? {
      askedAt: 0,
      answeredAt: 0,
      problem: null,
      isPending: false,
      reply: null,
    };
    this.#contacts.set(nodeId, contact);
    return contact;
  }

  #now(): number {
    return this.#options.clock.now() / 1000;
  }
}

const nameLengthMax = 1_000;

/** Drops what is malformed, so that one node cannot make the history unreadable. Only managers know of events. */
function acceptBatch({ sequence, series, events }: Batch, node: Node): Batch {
  const isName = (text: unknown) => typeof text === "string" && text.length <= nameLengthMax;
  return {
    sequence: Number(sequence),
    series: series.filter(
      ({ subject: { kind, id, name, stack, detail }, points }) =>
        subjectKinds.includes(kind) &&
        [id, name, stack, detail].every(isName) &&
        points.every(Number.isFinite),
    ),
    events: node.manager === null ? [] : events,
  };
}
