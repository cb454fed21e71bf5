/** Counts the responses of a stack's routes since the tasks of its rollback have taken over. */
import type { Clock, InstantMs } from "../../../lib/clock.ts";
import { isDirty } from "../../../manager/common/dirty.ts";
import { isReadyTask } from "../../../manager/common/ready-tasks.ts";
import { isLive } from "../../../manager/common/slots.ts";
import { isJob, type Service } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { listStackRevisions } from "../../stacks/control/stack-revisions.ts";
import type { StackRevision } from "../../stacks/model/revision.ts";
import {
  countErrors,
  countResponses,
  type RollbackTraffic,
  type RouteTraffic,
} from "../model/traffic.ts";
import { findRollForward } from "./failing-routes.ts";
import { addTallies, noTally, type Tally } from "./tally.ts";
import { reportLagMs } from "./update-traffic.ts";

/** Only a rollback of this age or less is counted. */
const countedMsMax = 3_600_000;

export class RollbackCounter {
  readonly #clock: Clock;
  /** The tallies of each rollback that has taken over, by the ID of its revision. */
  readonly #tallies = new Map<string, Map<string, Tally>>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Takes the validated samples of one report. */
  record(view: View, samples: readonly RouteTraffic[]): void {
    const now = this.#clock.now();
    for (const id of this.#tallies.keys()) {
      if (!isCounted(view.table("stackRevisions").get(id), now)) this.#tallies.delete(id);
    }
    const byStack = new Map<string, Map<string, Tally> | null>();
    for (const sample of samples) {
      const stack = getStack(view.table("services").get(sample.serviceId)?.spec.labels ?? {});
      if (stack === undefined) continue;
      if (!byStack.has(stack)) byStack.set(stack, this.#findTallies(view, stack, now));
      const tallies = byStack.get(stack);
      const added = { requests: countResponses(sample.counts), errors: countErrors(sample.counts) };
      tallies?.set(toKey(sample), addTallies(tallies.get(toKey(sample)) ?? noTally, added));
    }
  }

  /** Returns null unless the stack's latest revision is a rollback that has taken over. */
  #findTallies(view: View, stack: string, now: InstantMs): Map<string, Tally> | null {
    const revision = findLatestRevision(view, stack);
    if (revision === undefined || !isCounted(revision, now)) return null;
    if (!this.#tallies.has(revision.id) && hasTakenOver(view, revision, now)) {
      this.#tallies.set(revision.id, new Map());
    }
    return this.#tallies.get(revision.id) ?? null;
  }

  read(view: View, traffic: RouteTraffic): RollbackTraffic | null {
    const service = view.table("services").get(traffic.serviceId);
    if (this.#tallies.size === 0 || service === undefined) return null;
    const revision = findLatestRevision(view, getStack(service.spec.labels));
    const tally = revision && this.#tallies.get(revision.id)?.get(toKey(traffic));
    if (revision === undefined || tally === undefined) return null;
    return {
      Revision: revision.number,
      Requests: tally.requests,
      Errors: tally.errors,
      RollForwardTo: findRollForward(view, service, traffic.route, revision),
    };
  }
}

function toKey({ serviceId, route }: RouteTraffic): string {
  return `${serviceId}/${route}`;
}

function findLatestRevision(view: View, stack: string | undefined): StackRevision | undefined {
  return stack === undefined ? undefined : listStackRevisions(view, stack).at(-1);
}

function isCounted(revision: StackRevision | undefined, now: InstantMs): boolean {
  if (revision?.state !== "written" || now - revision.meta.createdAt > countedMsMax) return false;
  return revision.rollbackTo !== null || revision.isAbort === true;
}

/** Returns true if the restored tasks have served alone for the whole time that a report covers. */
function hasTakenOver(view: View, { stack, meta }: StackRevision, now: InstantMs): boolean {
  const hasLasted = (since: number) => Math.abs(now - since) >= reportLagMs;
  const isRestored = (service: Service) =>
    [...view.table("tasks").by("service", service.id)]
      .filter(isLive)
      .every(
        (task) =>
          !isDirty(task, service, view) &&
          isReadyTask(task, view) &&
          hasLasted(task.runningAt ?? 0),
      );
  const changed = [...view.table("services").by("stack", stack)].filter(
    ({ spec, specVersion }) => !isJob(spec) && specVersion > (meta.createdVersion ?? 0),
  );
  return hasLasted(meta.createdAt) && changed.every(isRestored);
}
