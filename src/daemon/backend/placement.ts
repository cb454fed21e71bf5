/**
 * The backend operations that simulate placement and rebalance tasks, based on this manager's
 * store.
 */

import type { PlacementBackend, RebalanceView } from "../../backend/services.ts";
import type { Clock } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { Semaphore } from "../../lib/semaphore.ts";
import type { Steps } from "../../lib/steps.ts";
import { lookUp } from "../../manager/control/lookup.ts";
import { withName } from "../../manager/control/service-name.ts";
import { countMoves, planRebalance, type ServiceMove } from "../../manager/placement/rebalance.ts";
import { predictPlacement } from "../../manager/placement/trial.ts";
import { isExclusive } from "../../model/exclusive.ts";
import type { Service } from "../../model/service.ts";
import { formatSlot } from "../../model/task.ts";
import { updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";

/** The maximum number of moves in a response. */
const movesShownMax = 1_000;
/** The limit on concurrent dry runs, each of which holds all tasks of its service in memory. */
const concurrentTrialsMax = 2;

export interface PlacementBackendOptions {
  readonly clock: Clock;
  readonly random: Random;
  /** Runs a long read of the committed state in time slices. */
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
      const services = resolveServices(view, references);
      const moves = yield* planRebalance(view, services, clock.now(), movesShownMax);
      return { moves, shown: yield* toRebalanceView(view, { services, moves }) };
    });
  const trials = new Semaphore(concurrentTrialsMax);
  return {
    tryService: (spec) =>
      trials.run(() =>
        read(function* (view) {
          const namedSpec = withName(view, spec, random);
          const { placed, waiting } = yield* predictPlacement(view, namedSpec, random, clock.now());
          return {
            nodes: [...placed].map(([nodeId, tasks]) => ({
              name: getNodeName(view, nodeId),
              tasks,
            })),
            waiting: [...waiting].map(([reason, tasks]) => ({ tasks, reason })),
          };
        }),
      ),
    rebalancePlan: async (references) => (await plan(references)).shown,
    async rebalance(references) {
      const { moves, shown } = await plan(references);
      const movingServiceIds = [...new Set(moves.map(({ service }) => service.id))];
      await change("rebalance", (view) => ({
        group: movingServiceIds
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

/** Resolves service references. An empty list selects all services. Throws for an exclusive service. */
function resolveServices(view: View, references: readonly string[]): readonly Service[] {
  if (references.length === 0) return [...view.table("services").all()];
  const services = [...new Set(references.map((reference) => lookUp(view, "services", reference)))];
  const name = services.find(({ spec }) => isExclusive(spec.labels))?.spec.name;
  if (name === undefined) return services;
  throw failure(
    "invalid",
    `cannot rebalance service ${name}: rebalancing starts the new task first, which shoal.exclusive does not allow; run "docker service update --force ${name}" instead`,
  );
}

function getNodeName(view: View, nodeId: string): string {
  return view.table("nodes").get(nodeId)?.description?.hostname ?? nodeId;
}

function* toRebalanceView(view: View, { services, moves }: Plan): Steps<RebalanceView> {
  return {
    moves: moves.map(({ service, task, from, to, reason }) => ({
      taskId: task.id,
      taskName: `${service.spec.name}.${formatSlot(task)}`,
      from: getNodeName(view, from),
      to: getNodeName(view, to),
      reason,
    })),
    moving: yield* countMoves(view, services),
    isRequested: services.some(({ isRebalancing }) => isRebalancing === true),
  };
}
