/**
 * Reports a swarm that can store nothing, because it has no leader or no writable disk. One of the
 * managers that still reach each other sends the alert from its last state. Afterward it stores the
 * alert, and the leader ends it like any other.
 */
import { monotonic } from "../../../lib/clock.ts";
import { errorMessage } from "../../../lib/errors.ts";
import { SerialQueue } from "../../../lib/serial-queue.ts";
import { managersHaveLevel } from "../../../manager/common/feature-levels.ts";
import { restrictionText } from "../../../manager/raft-disk/messages.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { Node } from "../../../model/node.ts";
import { insertRow, updateRow } from "../../../store/actions.ts";
import { readPinned } from "../../../store/pinned-reads.ts";
import { hostnameOf } from "../../volumes/control/lookup.ts";
import {
  acceptsAlert,
  createMessage,
  hasMoreDown,
  listRepetitions,
  toEntry,
} from "../control/messages.ts";
import { findSilenceEnd } from "../control/silences.ts";
import { listDownWithoutLeader } from "../detection/down-services.ts";
import { readTiming } from "../detection/timing.ts";
import { createAlert } from "../detection/tracker.ts";
import { type Alert, type Receiver, swarmSubject } from "../model/alert.ts";
import { toDownKey } from "../model/down.ts";
import { reminderMs, sendTimeoutMs } from "../model/limits.ts";
import { alertRules } from "../model/rules.ts";
import type { OutageJson } from "../model/status.ts";
import { toLine } from "../model/text.ts";
import { Channel } from "./channel.ts";
import type { NotifierContext, OutageRecord } from "./context.ts";

const outageKey = "swarm/state";
/** Each manager leaves this time to each one before it. */
const turnMs = sendTimeoutMs + 5_000;
const retryMs = 30_000;
/** An ordinary election must never count as an outage, whatever `shoal.alert.delay` says. */
const delayMsMin = 20_000;
/** An outage ends only after this time, because a leader that cannot write soon steps down. */
const workingMsMin = 6_000;

export class OutageWatch {
  readonly #context: NotifierContext;
  readonly #channels = new Map<string, Channel>();
  readonly #saves = new SerialQueue();
  #record: OutageRecord | null = null;
  #isLoaded = false;
  /** The times are monotonic. */
  #outageSince: number | null = null;
  #lastSeenAt = Number.NEGATIVE_INFINITY;
  #nextAttemptAt = 0;

  constructor(context: NotifierContext) {
    this.#context = context;
  }

  /** The alert that this manager has raised and not stored yet. */
  get alert(): Omit<Alert, "meta"> | null {
    return this.#record?.alert ?? null;
  }

  describe(): OutageJson {
    return { IsWorking: this.#isWorking(), Notices: this.alert?.notices ?? null };
  }

  #isWorking(): boolean {
    const { raft } = this.#context;
    return raft.status().leader !== null && raft.diskStatus().mode !== "frozen";
  }

  async pass(): Promise<void> {
    const { store, clock, outageFile } = this.#context;
    const [cluster] = store.view().table("clusters").all();
    if (cluster === undefined || !managersHaveLevel(store.view(), featureLevels.operations)) return;
    if (!this.#isLoaded) {
      this.#isLoaded = true;
      const record = await outageFile.read();
      this.#record = record?.swarmId === cluster.id ? record : null;
    }
    const elapsedMs = monotonic(clock).now();
    if (this.#isWorking()) {
      if (elapsedMs - this.#lastSeenAt < workingMsMin) return;
      [this.#outageSince, this.#nextAttemptAt] = [null, 0];
      this.#channels.clear();
      return await this.#storeAlert();
    }
    this.#lastSeenAt = elapsedMs;
    this.#outageSince ??= elapsedMs;
    const { delayMsMax } = readTiming(store.view());
    const delayMs = Math.max(
      delayMsMin,
      Math.min(alertRules.SwarmWithoutLeader.delayMs, delayMsMax),
    );
    const overdueMs = elapsedMs - this.#outageSince - delayMs;
    if (overdueMs < 0 || elapsedMs < this.#nextAttemptAt) return;
    await this.#report(cluster.id, overdueMs);
  }

  async #report(swarmId: string, overdueMs: number): Promise<void> {
    const { store, raft, clock, random, askManager, runSteps } = this.#context;
    const { id: ownId } = raft.status();
    const managers = [...store.view().table("nodes").by("manager", "yes")];
    const isOwn = (node: Node) => node.manager?.raftId === ownId;
    const answers = await Promise.all(
      managers.map((node) => (isOwn(node) ? null : askManager(node))),
    );
    const turn = answers.slice(0, managers.findIndex(isOwn)).filter(Boolean).length;
    const waitMs = turn * turnMs - overdueMs;
    this.#nextAttemptAt = monotonic(clock).now() + (waitMs > 0 ? waitMs : retryMs);
    // If another manager has a working leader, that leader reports this manager as lost.
    if (waitMs > 0 || this.#isWorking() || answers.some((answer) => answer?.IsWorking)) return;
    const silent = managers.filter((node, index) => !isOwn(node) && answers[index] === null);
    const disk = raft.diskStatus();
    const isFrozen = disk.mode === "frozen" || disk.state === "failed";
    const own = managers.find(isOwn);
    const cause = isFrozen
      ? restrictionText({ ...disk, mode: "frozen" })
      : describeOutage(own ? hostnameOf(own) : "", silent, managers.length);
    const rule = isFrozen ? "SwarmStateFrozen" : "SwarmWithoutLeader";
    const silentIds = new Set(silent.map(({ id }) => id));
    const down = await runSteps(
      readPinned(store, (view) => listDownWithoutLeader(view, silentIds)),
    );
    const trouble = {
      down,
      key: outageKey,
      rule,
      subject: swarmSubject,
      describe: () => ({ cause }),
    } as const;
    const [stored] = store.view().table("alerts").by("key", outageKey);
    const first = this.alert ?? createAlert(random.id(), trouble, clock.now());
    const alert = {
      ...first,
      down,
      cause: first.rule === rule ? toLine(cause ?? "") : first.cause,
    };
    const known = [stored?.notices, ...answers.map((answer) => answer?.Notices), alert.notices];
    const notices: Alert["notices"] = Object.assign({}, ...known);
    const isRaised = this.alert !== null || answers.some((answer) => answer?.Notices);
    if (!isRaised) this.#context.log.error({ cause }, alert.summary);
    this.#record = { swarmId, alert: { ...alert, id: stored?.id ?? alert.id, notices } };
    const receivers = [...store.view().table("alertReceivers").all()];
    // A slow mail server must not delay the other receivers, or the end of the outage.
    for (const receiver of receivers) {
      this.#notify(receiver).catch((error: unknown) => {
        this.#context.log.error({ error: errorMessage(error) }, "reporting an outage failed");
      });
    }
    await this.#save();
  }

  async #notify(receiver: Receiver): Promise<void> {
    const channel = this.#channels.get(receiver.id) ?? new Channel(this.#context);
    this.#channels.set(receiver.id, channel);
    if (!channel.isReady(receiver)) return;
    if (receiver.spec.format === "alertmanager" && !(await this.#repeat(receiver, channel))) return;
    const { store, clock } = this.#context;
    const [alert, view, now] = [this.alert, store.view(), clock.now()];
    if (alert === null || !acceptsAlert(receiver, alert)) return;
    const notice = alert.notices[receiver.id];
    const isNews = notice === undefined || hasMoreDown(receiver, alert, view, now);
    if (!isNews && Math.abs(now - notice.at) < reminderMs) return;
    if (findSilenceEnd(view, alert, now) !== null) return;
    const message = createMessage(view, {
      // A repeated attempt has the same ID.
      id: `${alert.id}${receiver.id.slice(0, 6)}${notice?.at ?? ""}`,
      kind: "alerts",
      createdAt: notice === undefined ? alert.startedAt : now,
      entries: [toEntry(alert, !isNews)],
    });
    if ((await channel.deliver(receiver, message)) !== null || this.#record === null) return;
    // A manager that answers only now and then must not repeat the message each time.
    const down = [...new Set([...(notice?.down ?? []), ...(alert.down ?? []).map(toDownKey)])];
    const sent = { at: now, rule: alert.rule, isResolved: false, down };
    const notices = { ...this.#record.alert.notices, [receiver.id]: sent };
    this.#record = { ...this.#record, alert: { ...this.#record.alert, notices } };
    await this.#save();
  }

  /** Keeps the open alerts active in Alertmanager. Returns false if it refuses them. */
  async #repeat(receiver: Receiver, channel: Channel): Promise<boolean> {
    const { store, clock, random, runSteps } = this.#context;
    const stored = await runSteps(readPinned(store, (view) => listRepetitions(receiver, view)));
    const { alert } = this;
    const entries = alert?.notices[receiver.id] ? [...stored, toEntry(alert, true)] : stored;
    if (entries.length === 0) return true;
    const fields = { id: random.id(), kind: "alerts", createdAt: clock.now(), entries } as const;
    return (await channel.deliver(receiver, createMessage(store.view(), fields))) === null;
  }

  async #storeAlert(): Promise<void> {
    const { store, raft, clock } = this.#context;
    const { alert } = this;
    if (alert === null) return;
    const view = store.view();
    const [open] = view.table("alerts").by("key", outageKey);
    // Another manager may have stored the same outage, which may even have ended since.
    const isEnded = [...view.table("alerts").by("state", "resolved")].some(
      ({ key, id, endedAt }) =>
        key === outageKey && (id === alert.id || (endedAt ?? 0) > alert.startedAt),
    );
    if (open !== undefined || !isEnded) {
      const wasSilenced = findSilenceEnd(view, alert, alert.startedAt) !== null;
      const calmSince = clock.now();
      const action = open
        ? updateRow("alerts", open, { notices: { ...open.notices, ...alert.notices }, calmSince })
        : insertRow("alerts", { ...alert, wasSilenced, calmSince });
      if (!raft.admits([action]) || !(await raft.propose([[action]])).results[0]?.ok) return;
    }
    this.#record = null;
    await this.#save();
  }

  async #save(): Promise<void> {
    const { outageFile, log } = this.#context;
    // The disk may be the cause of the outage. Without the file, a restart repeats the message.
    await this.#saves
      .run(() => outageFile.write(this.#record))
      .catch((error: unknown) => {
        log.debug({ error: errorMessage(error) }, "recording the alert of an outage failed");
      });
  }
}

function describeOutage(ownName: string, silent: readonly Node[], managerCount: number): string {
  const reached = managerCount - silent.length;
  const names = silent.map(hostnameOf).join(", ");
  const state = `manager ${ownName} reaches ${reached} of ${managerCount} managers${names && `, but not ${names}`}`;
  const tasks = names
    ? "their tasks are assumed to be down, those on other nodes continue, and"
    : "running tasks continue, but";
  const effect = `${tasks} nothing can be changed or replaced`;
  const mayHaveQuorum = silent.length > managerCount / 2;
  return `${state}; ${mayHaveQuorum ? "unless these still work together, " : ""}${effect}`;
}
