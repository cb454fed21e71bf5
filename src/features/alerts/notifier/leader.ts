/** The leader's part, for one term: it keeps the alert rows, queues messages and delivers them. */
import { isTrusted, monotonic } from "../../../lib/clock.ts";
import { errorMessage } from "../../../lib/errors.ts";
import { managersHaveLevel } from "../../../manager/common/feature-levels.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { updateRow } from "../../../store/actions.ts";
import { readPinned } from "../../../store/pinned-reads.ts";
import type { ActionGroup } from "../../../store/types.ts";
import { createMessage, listNews, queueMessage, recordDelivery } from "../control/messages.ts";
import { findTroubles } from "../detection/find-troubles.ts";
import type { LeaderFacts } from "../detection/node-troubles.ts";
import { readTiming } from "../detection/timing.ts";
import { AlertTracker } from "../detection/tracker.ts";
import type { AlertMessage, Receiver } from "../model/alert.ts";
import { deliveryMsMax, groupingMs, heartbeatMs, sendTimeoutMs } from "../model/limits.ts";
import { type NotifierContext, tryToSend } from "./context.ts";

const actionsPerEntryMax = 100;
const retryMsMin = 4_000;
const retryMsMax = 60_000;
/** If no row changes and nothing is pending, the rules are applied only this often. */
const idleIntervalMs = 20_000;
/** In a large swarm, the rules may take this share of the time. */
const busyShareMax = 0.05;

/** What the leader remembers of one receiver. All times are monotonic. */
interface Channel {
  /** When the receiver first had news that is in no message yet. */
  newsSince: number | null;
  nextAttemptAt: number;
  failureCount: number;
  isSending: boolean;
  /** A message that has arrived, but whose delivery may not be stored yet. */
  deliveredId: string | null;
}

export class LeaderNotifier {
  readonly term: number;
  readonly #context: NotifierContext;
  readonly #tracker: AlertTracker;
  readonly #channels = new Map<string, Channel>();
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
    for (const id of this.#channels.keys()) if (!ids.includes(id)) this.#channels.delete(id);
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
      (peer) =>
        peer.id !== id && !peer.learner && (!peer.active || peers.get(peer.id) === "failed"),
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

  #getChannel({ id, pending }: Receiver): Channel {
    // The previous leader may still be delivering the pending message.
    const nextAttemptAt = this.#elapsedMs() + (pending === null ? 0 : sendTimeoutMs);
    const fresh = { newsSince: null, failureCount: 0, isSending: false, deliveredId: null };
    const channel = this.#channels.get(id) ?? { ...fresh, nextAttemptAt };
    this.#channels.set(id, channel);
    return channel;
  }

  async #serve(id: string): Promise<void> {
    const { store, raft, clock, random } = this.#context;
    const known = this.#getReceiver(id);
    if (known === undefined) return;
    const channel = this.#getChannel(known);
    const isHeartbeat = known.spec.format === "heartbeat";
    if (!isHeartbeat && !channel.isSending) await this.#queue(known, channel);
    const receiver = this.#getReceiver(id);
    if (receiver === undefined || channel.isSending || !raft.isLeader()) return;
    // A test that succeeds ends the backoff.
    const isRepaired = channel.failureCount > 0 && receiver.failure === null;
    if (!isRepaired && this.#elapsedMs() < channel.nextAttemptAt) return;
    if (isHeartbeat && raft.diskStatus().mode === "frozen") return;
    const fields = { kind: "heartbeat", createdAt: clock.now(), entries: [] } as const;
    const message = isHeartbeat
      ? createMessage(store.view(), { id: random.id(), ...fields })
      : receiver.pending;
    if (message !== null) void this.#deliver(receiver, message, channel);
  }

  async #queue(receiver: Receiver, channel: Channel): Promise<void> {
    const { store, clock, random, runSteps, log } = this.#context;
    const now = clock.now();
    if (receiver.pending !== null) {
      if (channel.failureCount === 0 || now - receiver.pending.createdAt < deliveryMsMax) return;
      log.warn({ receiver: receiver.spec.name }, "dropping a message that cannot be delivered");
      return await this.#write([[updateRow("alertReceivers", receiver, { pending: null })]]);
    }
    const news = await runSteps(readPinned(store, (view) => listNews(receiver, view, now)));
    channel.newsSince = news.length === 0 ? null : (channel.newsSince ?? this.#elapsedMs());
    const waitMs = Math.min(groupingMs, readTiming(store.view()).delayMsMax);
    if (channel.newsSince === null || this.#elapsedMs() - channel.newsSince < waitMs) return;
    await this.#write([queueMessage(receiver, news, store.view(), random.id(), now)]);
    if (this.#getReceiver(receiver.id)?.pending != null) channel.newsSince = null;
  }

  async #deliver(receiver: Receiver, message: AlertMessage, channel: Channel): Promise<void> {
    const { store, raft, clock, send, log } = this.#context;
    channel.isSending = true;
    const startedAt = this.#elapsedMs();
    const error =
      channel.deliveredId === message.id
        ? null
        : await tryToSend(send, store.view(), receiver, message);
    if (error === null) channel.deliveredId = message.id;
    else if (error !== receiver.failure?.error) {
      log.warn({ receiver: receiver.spec.name, error }, "delivering an alert failed");
    }
    channel.failureCount = error === null ? 0 : channel.failureCount + 1;
    const retryMs = Math.min(retryMsMax, retryMsMin * 2 ** (channel.failureCount - 1));
    channel.nextAttemptAt =
      error !== null
        ? this.#elapsedMs() + retryMs
        : startedAt + (message.kind === "heartbeat" ? heartbeatMs - 2_000 : 0);
    try {
      const group = recordDelivery(this.#getReceiver(receiver.id), message, error, clock.now());
      // It is not bound to the term, so that the next leader does not repeat a delivered message.
      if (group.length > 0 && raft.admits(group)) await raft.propose([group]);
    } catch (cause) {
      log.debug({ error: errorMessage(cause) }, "recording the delivery of an alert failed");
    }
    channel.isSending = false;
  }
}
