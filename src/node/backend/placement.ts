/** Where tasks would move, and would be placed, by this manager's rows. */

import type { PlacementBackend, RebalanceView } from "../../api/backend.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import type { Steps } from "../../lib/steps.ts";
import { lookUp } from "../../manager/control/lookup.ts";
import { withName } from "../../manager/control/service-name.ts";
import { movesOf, planRebalance, type ServiceMove } from "../../manager/placement/rebalance.ts";
import { tryService } from "../../manager/placement/trial.ts";
import type { Service } from "../../model/service.ts";
import { placeText } from "../../model/task.ts";
import { updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";

/** Moves that one answer names. */
const movesShownMax = 1_000;

export interface PlacementBackendOptions {
  readonly clock: Clock;
  readonly random: Random;
  readonly view: () => Promise<View>;
  /** Runs a long read of those rows in slices. */
  readonly read: <T>(steps: (view: View) => Steps<T>) => Promise<T>;
  readonly change: <T extends { readonly group: ActionGroup }>(
    name: string,
    decide: (view: View) => T,
  ) => Promise<T>;
}

export function createPlacementBackend(options: PlacementBackendOptions): PlacementBackend {
  const { clock, random, view: current, change, read } = options;
  const plan = (view: View, references: readonly string[]): Plan => {
    const services = servicesNamed(view, references);
    const moves = planRebalance(view, services, clock.now(), movesShownMax);
    return { services, moves };
  };
  return {
    tryService: (spec) =>
      read(function* (view) {
        const named = withName(view, spec, random);
        const { placed, waiting } = yield* tryService(view, named, random, clock.now());
        return {
          nodes: [...placed].map(([nodeId, tasks]) => ({ name: nameOf(view, nodeId), tasks })),
          waiting: [...waiting].map(([reason, tasks]) => ({ tasks, reason })),
        };
      }),
    async rebalancePlan(references) {
      const view = await current();
      return viewOf(view, plan(view, references));
    },
    async rebalance(references) {
      const { shown } = await change("rebalance", (view) => {
        const found = plan(view, references);
        const moving = new Set(found.moves.map(({ service }) => service));
        const group = [...moving].map((service) =>
          updateRow("services", service, { isRebalancing: true }),
        );
        return { group, shown: viewOf(view, found) };
      });
      return shown;
    },
  };
}

interface Plan {
  readonly services: readonly Service[];
  readonly moves: readonly ServiceMove[];
}

/** All services when none is named. */
function servicesNamed(view: View, references: readonly string[]): readonly Service[] {
  if (references.length === 0) return [...view.table("services").all()];
  return [...new Set(references.map((reference) => lookUp(view, "services", reference)))];
}

function nameOf(view: View, nodeId: string): string {
  return view.table("nodes").get(nodeId)?.description?.hostname ?? nodeId;
}

function viewOf(view: View, { services, moves }: Plan): RebalanceView {
  return {
    moves: moves.map(({ service, task, from, to, reason }) => ({
      taskId: task.id,
      taskName: `${service.spec.name}.${placeText(task)}`,
      from: nameOf(view, from),
      to: nameOf(view, to),
      reason,
    })),
    moving: services.reduce((sum, service) => sum + movesOf(view, service), 0),
    isAsked: services.some(({ isRebalancing }) => isRebalancing === true),
  };
}
