/** Where tasks would move, and would be placed, by this manager's rows. */

import type { PlacementBackend, RebalanceView } from "../../backend/services.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Random } from "../../lib/random.ts";
import { Semaphore } from "../../lib/semaphore.ts";
import type { Steps } from "../../lib/steps.ts";
import { lookUp } from "../../manager/control/lookup.ts";
import { withName } from "../../manager/control/service-name.ts";
import { countMoves, planRebalance, type ServiceMove } from "../../manager/placement/rebalance.ts";
import { tryService } from "../../manager/placement/trial.ts";
import type { Service } from "../../model/service.ts";
import { formatSlot } from "../../model/task.ts";
import { updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";

/** Moves that one answer names. */
const movesShownMax = 1_000;
/** Each dry run holds all tasks of its service in memory, so further ones wait. */
const trialsAtOnceMax = 2;

export interface PlacementBackendOptions {
  readonly clock: Clock;
  readonly random: Random;
  /** Runs a long read of the committed rows in slices. */
  readonly read: <T>(steps: (view: View) => Steps<T>) => Promise<T>;
  readonly change: <T extends { readonly group: ActionGroup }>(
    name: string,
    decide: (view: View) => T,
  ) => Promise<T>;
}

export function createPlacementBackend(options: PlacementBackendOptions): PlacementBackend {
  const { clock, random, change, read } = options;
  const plan = (references: readonly string[]) =>
    read(function* (view) {
      const services = servicesNamed(view, references);
      const moves = yield* planRebalance(view, services, clock.now(), movesShownMax);
      return { moves, shown: yield* viewOf(view, { services, moves }) };
    });
  const trials = new Semaphore(trialsAtOnceMax);
  return {
    tryService: (spec) =>
      trials.run(() =>
        read(function* (view) {
          const named = withName(view, spec, random);
          const { placed, waiting } = yield* tryService(view, named, random, clock.now());
          return {
            nodes: [...placed].map(([nodeId, tasks]) => ({ name: nameOf(view, nodeId), tasks })),
            waiting: [...waiting].map(([reason, tasks]) => ({ tasks, reason })),
          };
        }),
      ),
    rebalancePlan: async (references) => (await plan(references)).shown,
    async rebalance(references) {
      const { moves, shown } = await plan(references);
      const moving = [...new Set(moves.map(({ service }) => service.id))];
      await change("rebalance", (view) => ({
        group: moving
          .flatMap((id) => view.table("services").get(id) ?? [])
          .map((service) => updateRow("services", service, { isRebalancing: true })),
      }));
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

function* viewOf(view: View, { services, moves }: Plan): Steps<RebalanceView> {
  return {
    moves: moves.map(({ service, task, from, to, reason }) => ({
      taskId: task.id,
      taskName: `${service.spec.name}.${formatSlot(task)}`,
      from: nameOf(view, from),
      to: nameOf(view, to),
      reason,
    })),
    moving: yield* countMoves(view, services),
    isAsked: services.some(({ isRebalancing }) => isRebalancing === true),
  };
}
