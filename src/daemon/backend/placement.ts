/**
 * The backend operations that simulate placement and rebalance tasks, based on this manager's
 * store.
 */

import type { PlacementBackend, RebalanceView } from "../../backend/services.ts";
import { readTime } from "../../features/expiry/control/deployments.ts";
import { guardLifetimes } from "../../features/expiry/control/guard.ts";
import { checkWrite } from "../../features/stacks/control/rehearsal.ts";
import { command, say } from "../../lib/advice.ts";
import type { Clock } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { lookUp } from "../../manager/common/lookup.ts";
import { countMoves, planRebalance, requestRebalance } from "../../manager/placement/rebalance.ts";
import { predictPlacement } from "../../manager/placement/trial.ts";
import { slotName } from "../../manager/rehearsal/outcomes.ts";
import { predictMoves } from "../../manager/rehearsal/rebalance-preview.ts";
import { isExclusive } from "../../model/exclusive.ts";
import type { Service } from "../../model/service.ts";
import type { PlannedMove } from "../../scheduler/rebalance.ts";
import type { View } from "../../store/types.ts";
import type { LocalNetworks } from "../common/local-networks.ts";
import { predict } from "../common/predictions.ts";
import type { StoreAccess } from "../common/store-access.ts";
import { decideCreation } from "./services.ts";

/** The maximum number of moves in a response. */
const movesShownMax = 1_000;

export interface PlacementBackendOptions {
  readonly store: StoreAccess;
  readonly clock: Clock;
  readonly random: Random;
  readonly localNetworks: LocalNetworks;
}

/** Rebalancing concerns the tasks of all stacks, so its routes are for admins only. */
export function createPlacementBackend(options: PlacementBackendOptions): PlacementBackend {
  const { store, clock, random } = options;
  const plan = (references: readonly string[]) =>
    predict(store, function* (view) {
      const services = resolveServices(view, references);
      const unbalanced = yield* planRebalance(view, services, clock.now(), movesShownMax);
      const serviceIds = new Set(unbalanced.map(({ service }) => service.id));
      const moves = yield* predictMoves(view, serviceIds, movesShownMax, random, clock.now());
      const shown: RebalanceView = {
        moves: moves.map((move) => toMoveView(view, move)),
        moving: yield* countMoves(view, services),
        isRequested: services.some(({ isRebalancing }) => isRebalancing === true),
      };
      return { serviceIds, shown };
    });
  return {
    tryService: (spec) =>
      predict(store, function* (view) {
        const creation = decideCreation(view, spec, options);
        checkWrite(view, creation.group, store.restrictedUser, clock.now());
        guardLifetimes(view, creation.group, readTime(clock));
        const { placed, waiting, warnings } = yield* predictPlacement(
          view,
          (rows) => decideCreation(rows, spec, options),
          random,
          clock.now(),
          store.restrictedUser,
        );
        return {
          nodes: [...placed].map(([id, tasks]) => ({ name: getNodeName(view, id), tasks })),
          waiting: [...waiting].map(([reason, tasks]) => ({ tasks, reason })),
          warnings: [...creation.warnings, ...warnings],
        };
      }),
    rebalancePlan: async (references) => (await plan(references)).shown,
    async rebalance(references) {
      const { serviceIds, shown } = await plan(references);
      await store.change("rebalance", (view) => ({ group: requestRebalance(view, serviceIds) }));
      return shown;
    },
  };
}

/** Resolves service references. An empty list selects all services. Throws for an exclusive service. */
function resolveServices(view: View, references: readonly string[]): readonly Service[] {
  if (references.length === 0) return [...view.table("services").all()];
  const services = [...new Set(references.map((reference) => lookUp(view, "services", reference)))];
  const name = services.find(({ spec }) => isExclusive(spec.labels))?.spec.name;
  if (name === undefined) return services;
  throw failure(
    "invalid",
    say`cannot rebalance service ${name}: rebalancing starts the new task first, which shoal.exclusive does not allow; run ${command("service update", name, { flags: ["--force"] })} instead`,
  );
}

function getNodeName(view: View, nodeId: string): string {
  return view.table("nodes").get(nodeId)?.description?.hostname ?? nodeId;
}

function toMoveView(view: View, { task, from, to, reason }: PlannedMove) {
  const nodes = { from: getNodeName(view, from), to: getNodeName(view, to) };
  return { taskId: task.id, taskName: slotName(task), ...nodes, reason };
}
