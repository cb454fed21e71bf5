/** The leader's part, for one term: it keeps the alert rows, queues messages and delivers them. */
import { isTrusted, monotonic } from "../../../lib/clock.ts";
import { errorMessage } from "../../../lib/errors.ts";
import { managersHaveLevel } from "../../../manager/common/feature-levels.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { readPinned } from "../../../store/pinned-reads.ts";
import type { ActionGroup } from "../../../store/types.ts";
import {
  createMessage,
  dropMessage,
  listNews,
  listRepetitions,
  queueMessage,
  recordDelivery,
} from "../control/messages.ts";
import { findTroubles } from "../detection/find-troubles.ts";
import type { LeaderFacts } from "../detection/node-troubles.ts";
import { readTiming } from "../detection/timing.ts";
import { AlertTracker } from "../detection/tracker.ts";
import type { AlertMessage, Receiver } from "../model/alert.ts";
import {
  deliveryMsMax,
  groupingMs,
  heartbeatMs,
  repetitionMs,
  sendTimeoutMs,
} from "../model/limits.ts";
import { Channel } from "./channel.ts";
import type { NotifierContext } from "./context.ts";

const actionsPerEntryMax = 100;
/** If no row changes and nothing is pending, the rules are applied only this often. */
const idleIntervalMs = 20_000;
/** In a large swarm, the rules may take this share of the time. */
const busyShareMax = 0.05;

/** What the leader remembers of one receiver. All times are monotonic. */
interface Outbox {
  readonly channel: Channel;
  /** When the receiver first had news that is in no message yet. */
  newsSince: number | null;
  /** No message is sent before this time. */
  readonly startsAt: number;
  /** When the next heartbeat or repetition is due. */
  repeatsAt: number;
  /** True from the start of an attempt until its result is stored. */
  isBusy: boolean;
  /** A message that has arrived, but whose delivery may not be stored yet. */
  deliveredId: string | null;
}

export class LeaderNotifier {
  readonly term: number;
  readonly #context: NotifierContext;
  readonly #tracker: AlertTracker;
  readonly #outboxes = new Map<string, Outbox>();
  #last = { index: -1, at: Number.NEGATIVE_INFINITY, durationMs: 0, isIdle: false };

  constructor(context: NotifierContext, term: number) {
    this.#context = context;
    this.term = term;
    this.#tracker = new AlertTracker(context.random);
  }

  async pass(): Promise<void> {
    const { store } = this.#context;
    if (!managersHaveLevel(store.view(), featureLevels.operations)) return;
    await this.#evaluate();
    const ids = [...store.view().table("alertReceivers").all()].map(({ id }) => id);
    for (const id of this.#outboxes.keys()) if (!ids.includes(id)) this.#outboxes.delete(id);
    for (const id of ids) await this.#serve(id);
  }

  #elapsedMs(): number {
    return monotonic(this.#context.clock).now();
  }

  async #evaluate(): Promise<void> {
    const { store, clock, runSteps } = this.#context;
    const [facts, tracker, elapsedMs] = [this.#readFacts(), this.#tracker, this.#elapsedMs()];
    const { index } = store.view();
    const isHealthy = facts.lostPeers.size === 0 && facts.writeMode === "open";
    const isIdle = this.#last.isIdle && this.#last.index === index && isHealthy;
    const pauseMs = Math.max(isIdle ? idleIntervalMs : 0, this.#last.durationMs / busyShareMax);
    if (elapsedMs - this.#last.at < Math.min(pauseMs, idleIntervalMs)) return;
    const result = await runSteps(
      readPinned(store, function* (view) {
        const now = clock.now();
        const findings = yield* findTroubles(view, facts, now);
        const actions = yield* tracker.reconcile(view, findings, { now, elapsedMs });
        const hasOpen = view.table("alerts").by("state", "open").next().done !== true;
        return { actions, isIdle: findings.troubles.length === 0 && !hasOpen };
      }),
    );
    const durationMs = this.#elapsedMs() - elapsedMs;
    this.#last = { index, at: elapsedMs, durationMs, isIdle: result.isIdle };
    for (let start = 0; start < result.actions.length; start += actionsPerEntryMax) {
      const batch = result.actions.slice(start, start + actionsPerEntryMax);
      await this.#write(batch.map((action) => [action]));
    }
  }

  #readFacts(): LeaderFacts {
    const { id, membership, progress } = this.#context.raft.status();
    const { peers, state, mode } = this.#context.raft.diskStatus();
    const lost = progress.filter(
      (peer) => peer.id !== id && !peer.learner && (peer.silent || peers.get(peer.id) === "failed"),
    );
    return {
      lostPeers: new Set(lost.map((peer) => peer.id)),
      voterCount: membership.voters.length,
      disks: new Map([...peers, [id, state]]),
      writeMode: mode,
      isClockDoubted: !isTrusted(this.#context.clock),
    };
  }

  async #write(groups: readonly ActionGroup[]): Promise<void> {
    const { raft } = this.#context;
    const admitted = groups.filter((group) => raft.admits(group));
    if (admitted.length > 0) await raft.propose(admitted, this.term);
  }

  #getReceiver(id: string): Receiver | undefined {
    return this.#context.store.view().table("alertReceivers").get(id);
  }

  #getOutbox({ id, pending }: Receiver): Outbox {
    const outbox = this.#outboxes.get(id) ?? {
      channel: new Channel(this.#context),
      newsSince: null,
      // The previous leader may still be delivering the pending message.
      startsAt: this.#elapsedMs() + (pending === null ? 0 : sendTimeoutMs),
      repeatsAt: 0,
      isBusy: false,
      deliveredId: null,
    };
    this.#outboxes.set(id, outbox);
    return outbox;
  }

  async #serve(id: string): Promise<void> {
    const known = this.#getReceiver(id);
    if (known === undefined) return;
    const outbox = this.#getOutbox(known);
    if (outbox.isBusy) return;
    if (known.spec.format !== "heartbeat") await this.#queue(known, outbox);
    const receiver = this.#getReceiver(id);
    if (receiver === undefined || !this.#context.raft.isLeader()) return;
    if (this.#elapsedMs() < outbox.startsAt || !outbox.channel.isReady(receiver)) return;
    const message = receiver.pending ?? (await this.#createRepeated(receiver, outbox));
    if (message !== null) void this.#deliver(receiver, message, outbox);
  }

  async #queue(receiver: Receiver, outbox: Outbox): Promise<void> {
    const { store, clock, random, runSteps } = this.#context;
    if (receiver.pending !== null) return;
    const now = clock.now();
    const news = await runSteps(readPinned(store, (view) => listNews(receiver, view, now)));
    outbox.newsSince = news.length === 0 ? null : (outbox.newsSince ?? this.#elapsedMs());
    const waitMs = Math.min(groupingMs, readTiming(store.view()).delayMsMax);
    if (outbox.newsSince === null || this.#elapsedMs() - outbox.newsSince < waitMs) return;
    await this.#write([queueMessage(receiver, news, store.view(), random.id(), now)]);
    if (this.#getReceiver(receiver.id)?.pending != null) outbox.newsSince = null;
  }

  /** Returns the heartbeat or the repetition that is due, or null. Neither is stored. */
  async #createRepeated(receiver: Receiver, outbox: Outbox): Promise<AlertMessage | null> {
    const { store, raft, clock, random, runSteps } = this.#context;
    if (this.#elapsedMs() < outbox.repeatsAt) return null;
    const create = (kind: AlertMessage["kind"], entries: AlertMessage["entries"]) =>
      createMessage(store.view(), { id: random.id(), kind, createdAt: clock.now(), entries });
    const { format } = receiver.spec;
    if (format === "heartbeat") {
      return raft.diskStatus().mode === "frozen" ? null : create("heartbeat", []);
    }
    if (format !== "alertmanager") return null;
    const entries = await runSteps(readPinned(store, (view) => listRepetitions(receiver, view)));
    return entries.length === 0 ? null : create("alerts", entries);
  }

  async #deliver(receiver: Receiver, message: AlertMessage, outbox: Outbox): Promise<void> {
    const { store, raft, clock, log } = this.#context;
    outbox.isBusy = true;
    const [startedAt, isQueued] = [this.#elapsedMs(), receiver.pending !== null];
    const refusal =
      outbox.deliveredId === message.id ? null : await outbox.channel.deliver(receiver, message);
    if (refusal === null && isQueued) outbox.deliveredId = message.id;
    if (refusal === null && !isQueued) {
      outbox.repeatsAt =
        startedAt + (message.kind === "heartbeat" ? heartbeatMs - 2_000 : repetitionMs);
    }
    const [current, now] = [this.#getReceiver(receiver.id), clock.now()];
    const isExpired = isTrusted(clock) && now - message.createdAt >= deliveryMsMax;
    const isDropped = isQueued && refusal !== null && (refusal.kind === "content" || isExpired);
    if (isDropped) {
      log.warn({ receiver: receiver.spec.name }, "dropping a message that cannot be delivered");
    }
    const group = isDropped
      ? dropMessage(current, message, refusal.error, store.view(), now)
      : recordDelivery(current, message, refusal?.error ?? null, now);
    // A repetition is not worth a write, unless it ends a failure.
    const isRoutine = !isQueued && message.kind === "alerts" && !refusal && !current?.failure;
    try {
      // It is not bound to the term, so that the next leader does not repeat a delivered message.
      if (!isRoutine && group.length > 0 && raft.admits(group)) await raft.propose([group]);
    } catch (cause) {
      log.debug({ error: errorMessage(cause) }, "recording the delivery of an alert failed");
    }
    outbox.isBusy = false;
  }
}
