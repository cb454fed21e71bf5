/** A store with one worker and one receiver, to which the rules are applied as time passes. */
import { expect } from "vitest";
import type { InstantMs } from "../../../../lib/clock.ts";
import { runToCompletion } from "../../../../lib/steps.ts";
import { createTestRandom } from "../../../../manager/testing/random.ts";
import { currentLevel } from "../../../../model/feature-level.ts";
import type { Node, NodeCondition } from "../../../../model/node.ts";
import { aCluster, aDescription, aNode, instant } from "../../../../model/testing/rows.ts";
import { insertRow, updateRow } from "../../../../store/actions.ts";
import { createStore } from "../../../../store/store.ts";
import type { Action, ActionGroup, Store, TableName, Tables } from "../../../../store/types.ts";
import { controlFeatures } from "../../../control-features.ts";
import type { VolumeBackup } from "../../../volumes/model/volume-backup.ts";
import { listAlerts } from "../../control/list.ts";
import { listNews, queueMessage, recordDelivery } from "../../control/messages.ts";
import type { MessageEntry, ReceiverSpec } from "../../model/alert.ts";
import type { AlertJson } from "../../model/status.ts";
import { aReceiverSpec } from "../../model/testing/rows.ts";
import { findTroubles } from "../find-troubles.ts";
import { healthyLeader, type LeaderFacts } from "../node-troubles.ts";
import { AlertTracker } from "../tracker.ts";

export const dayMs: number = 24 * 3_600_000;
export const withConditions = (...conditions: NodeCondition[]): Partial<Node> => ({
  description: aDescription({ hostname: "w1", featureLevel: currentLevel, conditions }),
});

export class Swarm {
  readonly store: Store = createStore(controlFeatures);
  readonly sent: MessageEntry[] = [];
  facts: LeaderFacts = healthyLeader;
  now: InstantMs = instant(100 * dayMs);
  writeCount = 0;
  isReceiverUp = true;
  readonly #random = createTestRandom();
  readonly #tracker = new AlertTracker(this.#random);
  #elapsedMs = 0;

  constructor(spec: Partial<ReceiverSpec> = {}) {
    const receiver = { id: "r", spec: aReceiverSpec(spec), signingKey: "", pending: null };
    this.commit(
      insertRow("clusters", aCluster()),
      insertRow("nodes", aNode("w1", { state: "ready", ...withConditions() })),
      insertRow("alertReceivers", { ...receiver, deliveredAt: null, failure: null }),
    );
  }

  commit(...group: Action[]): void {
    const body = { proposalId: "", at: this.now, groups: [group as ActionGroup] };
    expect(this.store.apply(this.store.view().index + 1, body).results).toEqual([{ ok: true }]);
  }
  set<T extends TableName>(table: T, id: string, changes: Partial<Tables[T]>): void {
    this.commit(updateRow(table, this.store.view().table(table).get(id) as Tables[T], changes));
  }
  get open(): readonly AlertJson[] {
    const rows = [...this.store.view().table("alerts").by("state", "open")];
    return runToCompletion(listAlerts(rows, this.store.view(), null, this.now));
  }
  get headlines(): readonly string[] {
    return this.sent.map(
      ({ State, Rule, IsReminder }) => `${IsReminder ? "still" : State} ${Rule}`,
    );
  }

  pass(minutes: number, stepMs = 10_000): void {
    for (let count = 0; count < (minutes * 60_000) / stepMs; count++) {
      this.now = instant(this.now + stepMs);
      this.#elapsedMs += stepMs;
      const [view, moment] = [this.store.view(), { now: this.now, elapsedMs: this.#elapsedMs }];
      const findings = runToCompletion(findTroubles(view, this.facts, this.now));
      const actions = runToCompletion(this.#tracker.reconcile(view, findings, moment));
      this.writeCount += actions.length;
      if (actions.length > 0) this.commit(...actions);
      if (this.isReceiverUp) this.#deliver();
    }
  }

  #deliver(): void {
    const getReceiver = () =>
      this.store.view().table("alertReceivers").get("r") as Tables["alertReceivers"];
    const news = runToCompletion(listNews(getReceiver(), this.store.view(), this.now));
    if (news.length === 0) return;
    this.commit(
      ...queueMessage(getReceiver(), news, this.store.view(), this.#random.id(), this.now),
    );
    const { pending } = getReceiver();
    this.sent.push(...(pending?.entries ?? []));
    if (pending) this.commit(...recordDelivery(getReceiver(), pending, null, this.now));
  }
}

export const backup: VolumeBackup = {
  schedule: "@daily",
  scheduledAt: instant(0),
  dueAt: null,
  overdueAt: null,
  requestId: null,
  job: null,
  last: null,
  failure: null,
  maintenance: { at: instant(0), hasRun: false, error: null },
};
