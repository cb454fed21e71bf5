/** Describes what one revision of a stack has changed, and which release steps it has run. */

import { listSpecChanges } from "../../../api/convert/spec-changes.ts";
import type { Steps } from "../../../lib/steps.ts";
import { listOneOffTasks } from "../../../manager/one-off/one-off-task.ts";
import { isJob } from "../../../model/service.ts";
import { normalizeSpec } from "../../../model/spec-comparison.ts";
import type { Task } from "../../../model/task.ts";
import type { View } from "../../../store/types.ts";
import { requireRevision } from "../control/service-revisions.ts";
import { listStackRevisions } from "../control/stack-revisions.ts";
import type { StackRevision } from "../model/revision.ts";
import type { RevisionDetailsJson } from "../model/stack-plan.ts";

/** @limit Stacks and revisions: Release steps and job tasks that are listed for a revision. */
const listedStepsMax = 20;

type ServiceChange = NonNullable<RevisionDetailsJson["Changes"]>[number];

export function* describeRevision(
  view: View,
  stack: string,
  number: number,
): Steps<RevisionDetailsJson> {
  const revisions = listStackRevisions(view, stack);
  const revision = requireRevision(revisions, number, `stack ${stack}`);
  const earlier = revisions.filter((other) => other.number < number && other.services !== null);
  const next = revisions.find((other) => other.number > number);
  const isComparable = revision.services !== null && (number === 1 || earlier.length > 0);
  return {
    ComparedWith: earlier.at(-1)?.number ?? null,
    Changes: isComparable ? yield* listChanges(revision, earlier) : null,
    Steps: (yield* listStepTasks(view, revision, next)).map(
      ({ id, serviceName, oneOff, status }) => ({
        TaskID: id,
        Name:
          serviceName +
          (oneOff?.kind === "step" ? ` step ${oneOff.number} of ${oneOff.count}` : ""),
        State: status.state,
      }),
    ),
  };
}

function* listChanges(
  revision: StackRevision,
  earlier: readonly StackRevision[],
): Steps<ServiceChange[]> {
  const [existing, kept] = [listNames(earlier.at(-1)), listNames(revision)];
  // A revision stores only the services that its file defines.
  const specs = new Map(
    earlier.flatMap(({ services }) => services ?? []).map((spec) => [spec.name, spec]),
  );
  const changes: ServiceChange[] = [];
  for (const spec of revision.services ?? []) {
    const Action = existing.has(spec.name) ? "update" : "create";
    const before = Action === "update" ? specs.get(spec.name) : undefined;
    const Changes = listSpecChanges(
      before ? normalizeSpec(before) : null,
      normalizeSpec(spec),
      false,
    );
    if (Changes.length > 0) changes.push({ Name: spec.name, Action, Changes });
    yield;
  }
  // The other services are recorded with the last write.
  for (const Name of revision.state === "written" ? existing : []) {
    if (!kept.has(Name)) changes.push({ Name, Action: "remove", Changes: [] });
  }
  return changes;
}

function listNames(revision: StackRevision | undefined): ReadonlySet<string> {
  const defined = (revision?.services ?? []).map(({ name }) => name);
  return new Set([...defined, ...(revision?.otherServices ?? [])]);
}

function* listStepTasks(
  view: View,
  revision: StackRevision,
  next: StackRevision | undefined,
): Steps<Task[]> {
  const getOrder = ({ meta }: Task | StackRevision) => meta.createdVersion ?? 0;
  const [first, last] = [getOrder(revision), next ? getOrder(next) : Number.POSITIVE_INFINITY];
  const found: Task[] = [];
  for (const { id, spec, job } of [...view.table("services").by("stack", revision.stack)]) {
    const isOneTimeJob = isJob(spec) && job?.scheduledAt === undefined;
    const tasks = isOneTimeJob
      ? [...view.table("tasks").by("service", id)]
      : listOneOffTasks(view, id, "step");
    const own = tasks.filter((task) => getOrder(task) >= first && getOrder(task) < last);
    found.push(...own.slice(0, listedStepsMax));
    yield;
  }
  return found.sort((a, b) => getOrder(a) - getOrder(b)).slice(0, listedStepsMax);
}
