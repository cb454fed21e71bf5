/** The backend operations for alerts. They apply the rights of the store's user themselves. */
import { randomBytes } from "node:crypto";
import type { AlertBackend } from "../../../backend/alerts.ts";
import type { StoreAccess } from "../../../daemon/common/store-access.ts";
import { type Clock, waitAtMost } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { runInSlices } from "../../../lib/time-slices.ts";
import { requireLevel } from "../../../manager/common/feature-levels.ts";
import { lookUp } from "../../../manager/common/lookup.ts";
import type { SwarmNode } from "../../../membership/swarm-node.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { readPinned } from "../../../store/pinned-reads.ts";
import { listAlerts, listAlertWarnings } from "../control/list.ts";
import { createMessage, recordDelivery } from "../control/messages.ts";
import { createReceiver, describeReceiver, removeReceiver } from "../control/receivers.ts";
import { createSilence, listSilences, removeSilence, toSilenceJson } from "../control/silences.ts";
import { tryToSend } from "../notifier/channel.ts";
import type { Send } from "../notifier/context.ts";
import type { Notifier } from "../notifier/notifier.ts";

/** The lists wait this long for the leader, because they are needed most during an outage. */
const leaderWaitMs = 2_000;
const staleWarning = "This manager cannot reach a leader, so the list may be outdated.";

/** This node's sender, and its notifier while it is a manager. */
export interface NodeAlerts {
  readonly send: Send;
  notifier(): Notifier | null;
}

export interface AlertBackendOptions {
  readonly swarm: Pick<SwarmNode, "manager">;
  readonly store: StoreAccess;
  readonly clock: Clock;
  readonly random: Random;
  readonly alerts: NodeAlerts;
}

export function createAlertBackend(options: AlertBackendOptions): AlertBackend {
  const { swarm, store, clock, random, alerts } = options;
  const user = store.restrictedUser;
  /** Returns false if the local rows may be outdated. */
  const catchUp = async () => {
    let isCurrent = false;
    const read = store.linearizedState().then(() => (isCurrent = true));
    await waitAtMost(clock, leaderWaitMs, read).catch(() => {});
    return isCurrent;
  };
  const readLatest = async () => {
    await catchUp();
    return swarm.manager().store.view();
  };
  return {
    async list(includesResolved) {
      const warnings = (await catchUp()) ? [] : [staleWarning];
      const outage = alerts.notifier()?.outage.alert;
      return await runInSlices(
        readPinned(swarm.manager().store, function* (view) {
          const table = view.table("alerts");
          const stored = [...(includesResolved ? table.all() : table.by("state", "open"))];
          const rows = outage
            ? [
                outage,
                ...stored.filter(({ key, endedAt }) => key !== outage.key || endedAt !== null),
              ]
            : stored;
          return {
            Alerts: yield* listAlerts(rows, view, user, clock.now()),
            Warnings: [...warnings, ...listAlertWarnings(view, user === null)],
          };
        }),
      );
    },
    async outage() {
      const notifier = alerts.notifier();
      if (notifier !== null) return notifier.outage.describe();
      throw failure("unavailable", "this node is not a running manager");
    },
    async receivers() {
      const view = await readLatest();
      return [...view.table("alertReceivers").all()]
        .map((receiver) => describeReceiver(view, receiver))
        .sort((a, b) => (a.Name < b.Name ? -1 : 1));
    },
    async addReceiver(spec) {
      const isSigned = spec.format === "webhook";
      const signingKey = isSigned ? `whsec_${randomBytes(32).toString("base64")}` : "";
      const { warnings } = await store.change(spec.name, (view) => {
        requireLevel(view, featureLevels.operations, "alerts");
        if (spec.format === "alertmanager" || spec.format === "template") {
          requireLevel(view, featureLevels.recovery, `the format ${spec.format}`);
        }
        return createReceiver(view, { id: random.id(), spec, signingKey });
      });
      return { SigningKey: signingKey, Warnings: warnings };
    },
    async removeReceiver(reference) {
      await store.change(reference, (view) => removeReceiver(view, reference));
    },
    async testReceiver(reference) {
      const view = await readLatest();
      const receiver = lookUp(view, "alertReceivers", reference);
      const fields = {
        id: random.id(),
        kind: "test",
        createdAt: clock.now(),
        entries: [],
      } as const;
      const message = createMessage(view, fields);
      const error = (await tryToSend(alerts.send, view, receiver, message))?.error ?? null;
      const { store: rows, raft } = swarm.manager();
      const current = rows.view().table("alertReceivers").get(receiver.id);
      const group = recordDelivery(current, message, error, clock.now());
      // The result of the test matters more than its record, which needs a leader.
      if (group.length > 0) {
        await waitAtMost(clock, leaderWaitMs, raft.propose([group])).catch(() => {});
      }
      if (error === null) return;
      throw failure("failed-precondition", `testing the receiver ${receiver.spec.name}: ${error}`);
    },
    silences: async () => listSilences(await readLatest(), user, clock.now()),
    async addSilence(request) {
      const { silence } = await store.change(request.Target, (view) =>
        createSilence(view, request, user, random.id(), clock.now()),
      );
      return toSilenceJson(silence);
    },
    async removeSilence(reference) {
      await store.change(reference, (view) => removeSilence(view, reference, user));
    },
  };
}
