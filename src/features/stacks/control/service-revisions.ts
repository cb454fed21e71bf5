/** Records a revision for each change of a service's spec, and restores specs from revisions. */

import { command, type Message, say } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { runToCompletion } from "../../../lib/steps.ts";
import { isOnlyScaled } from "../../../manager/common/dependencies.ts";
import { managersHaveLevel } from "../../../manager/common/feature-levels.ts";
import { findRemovedFile, withCurrentFileNames } from "../../../manager/common/file-names.ts";
import { findMissingImage } from "../../../manager/common/image-shortages.ts";
import { withKeptState, withRecordedHostname } from "../../../manager/common/kept-state.ts";
import { withUpdatedSecrets } from "../../../manager/common/updated-files.ts";
import { hasOutdatedTasks } from "../../../manager/control/rollback-target.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import {
  isJob,
  type Service,
  type ServiceSpec,
  specVersionOfThisWrite,
} from "../../../model/service.ts";
import { isEquivalentSpec, withScale } from "../../../model/spec-comparison.ts";
import { checkRow, insertRow, removeRow } from "../../../store/actions.ts";
import type { Action, ActionGroup, View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { type FinalOutcome, type RevisionOutcome, toDeploymentId } from "../model/deployment.ts";
import {
  type ArchivedSpec,
  type Revision,
  revisionSpecBytesMax,
  revisionsMax,
  type ServiceRevision,
} from "../model/revision.ts";
import type { RevisionSource } from "../model/revision-source.ts";
import { judgeService } from "./deployment/judge.ts";
import { findStackService } from "./deployment-steps.ts";

/** The maximum total size of the revisions in one group, which must fit into one log entry. */
const groupRevisionBytesMax = revisionSpecBytesMax * 2;

/** Returns the revisions of a service, oldest first. */
export function listServiceRevisions(view: View, serviceId: string): readonly ServiceRevision[] {
  const rows = view.table("serviceRevisions").by("service", serviceId);
  return [...rows].sort((a, b) => a.number - b.number);
}

/** Returns the actions that keep the history in step with the services that `group` writes. */
export function recordRevisions(
  view: View,
  group: ActionGroup,
  source: RevisionSource,
  now: InstantMs,
): ActionGroup {
  if (!group.some(({ table }) => table === "services")) return [];
  if (!managersHaveLevel(view, featureLevels.delivery)) return [];
  let bytesLeft = groupRevisionBytesMax;
  return group.flatMap((action) => {
    if (action.table !== "services" || action.kind === "check") return [];
    if (action.kind === "remove") {
      return removeServiceRevisions(view, listServiceRevisions(view, action.id));
    }
    const { id, spec, specVersion } = action.row;
    if (specVersion !== specVersionOfThisWrite) return [];
    const before = view.table("services").get(id);
    // The size is checked first, because comparing a very large spec would block the event loop.
    const bytes = Math.max(measureJson(spec), measureJson(before?.spec ?? null));
    if (bytes > revisionSpecBytesMax || bytes > bytesLeft) return [];
    if (before !== undefined && isEquivalentSpec(withScale(spec, before.spec), before.spec)) {
      return [];
    }
    bytesLeft -= bytes;
    return appendRevision(view, action.row, source, now);
  });
}

/** Returns the actions that remove the history of a stack whose last service `group` removes. */
export function removeEmptyStackHistory(view: View, group: ActionGroup): ActionGroup {
  return group.flatMap((action) => {
    if (action.table !== "services" || action.kind !== "remove") return [];
    const stack = getStack(view.table("services").get(action.id)?.spec.labels ?? {});
    if (stack === undefined) return [];
    const services = view.table("services").by("stack", stack);
    for (const { id } of services) if (id !== action.id) return [];
    return removeStackHistory(view, stack);
  });
}

function appendRevision(
  view: View,
  { id: serviceId, spec, updateStatus }: Omit<Service, "meta">,
  source: RevisionSource,
  now: InstantMs,
): readonly Action[] {
  const before = view.table("services").get(serviceId);
  const revisions = listServiceRevisions(view, serviceId);
  const latest = revisions.at(-1);
  const insert = (
    number: number,
    row: Omit<ServiceRevision, "id" | "meta" | "serviceId" | "number">,
  ) => insertRow("serviceRevisions", { ...row, id: `${serviceId}/${number}`, serviceId, number });
  const actions: Action[] = [];
  // The restored revision must not give up its images meanwhile.
  const target = revisions.find(({ number }) => number === source.rollbackTo);
  if (target !== undefined) actions.push(checkRow("serviceRevisions", target));
  let previous = latest?.spec;
  if (before !== undefined && previous === undefined) {
    // The service is older than its history. Its current spec becomes the first revision.
    previous = archiveSpec(view, before.spec);
    const unknownSource = { user: "", message: "", rollbackTo: null };
    actions.push(insert(1, { ...unknownSource, spec: previous, previousOutcome: null }));
  }
  const isRollback = updateStatus?.state === "rollback_started";
  const outcome =
    before && previous && (isRollback ? "rolled back" : judgeVersion(view, before, previous, now));
  return [
    ...actions,
    insert((latest?.number ?? actions.length) + 1, {
      ...source,
      spec: archiveSpec(view, spec),
      previousOutcome: outcome === "updating" ? "superseded" : (outcome ?? null),
    }),
    ...removeServiceRevisions(view, revisions.slice(0, 1 - revisionsMax)),
  ];
}

/** The outcome that each state of a service gives its version, if no deployment has decided it. */
const standings = {
  deployed: "deployed",
  watched: "deployed",
  starting: "deployed",
  waiting: "updating",
  rolling: "updating",
  held: "updating",
  paused: "paused",
  crashing: "failed",
  stuck: "failed",
  failed: "failed",
  "rolled back": "rolled back",
} as const;

/** Returns how the service's latest revision, whose spec is `archived`, stands as the target of a rollback. */
export function judgeVersion(
  view: View,
  service: Service,
  archived: ArchivedSpec,
  now: InstantMs,
): RevisionOutcome {
  // The orchestrator's automatic rollback changes the spec without a revision.
  if (!matchesRevision(view, service, archived)) return "rolled back";
  const latest = listServiceRevisions(view, service.id).at(-1);
  if (latest && findSettledOutcome(view, latest) === "deployed") return "deployed";
  const context = { view, now, rollbacksAfter: Infinity, startedAt: now, requeueAt: () => {} };
  const { state } = runToCompletion(judgeService(context, service));
  // Only its end shows that a job works.
  if (state === "starting" && isJob(service.spec)) return "updating";
  const standing = standings[state];
  // A later change of the scale that still waits does not count against the version.
  const isRolledOut = () => isOnlyScaled(service) && !hasOutdatedTasks(view, service);
  return standing === "updating" && isRolledOut() ? "deployed" : standing;
}

/**
 * Returns `deployed` if a deployment has stored that for the revision before a Raft index, and else the
 * first outcome, or null. A later deployment may repeat a revision that has failed.
 */
export function findSettledOutcome(
  view: View,
  { id }: ServiceRevision,
  beforeIndex: number = Number.POSITIVE_INFINITY,
): FinalOutcome | null {
  const outcomes = [...view.table("deployments").by("judges", id)]
    .filter(({ result }) => result !== null && result.index < beforeIndex)
    .sort((a, b) => (a.result?.index ?? 0) - (b.result?.index ?? 0))
    .map(({ members }) => members.find(({ revisionId }) => revisionId === id)?.outcome);
  return outcomes.includes("deployed") ? "deployed" : (outcomes[0] ?? null);
}

/** Returns the ID of the latest revision of a stack's service, or null. */
export function findRevisionId(view: View, stack: string, name: string): string | null {
  const service = findStackService(view, stack, name);
  return (service && listServiceRevisions(view, service.id).at(-1)?.id) ?? null;
}

/** Returns the actions that remove revisions of a service, with the deployments that only they had. */
export function removeServiceRevisions(view: View, rows: readonly ServiceRevision[]): ActionGroup {
  return rows.flatMap((row) => {
    const id = toDeploymentId({ kind: "service", id: row.serviceId }, row.number);
    const own = view.table("deployments").get(id);
    return [removeRow("serviceRevisions", row), ...(own ? [removeRow("deployments", own)] : [])];
  });
}

export function removeStackHistory(view: View, stack: string): ActionGroup {
  const revisions = [...view.table("stackRevisions").by("stack", stack)];
  const deployments = [...view.table("deployments").by("subject", `stack/${stack}`)];
  return [
    ...revisions.map((row) => removeRow("stackRevisions", row)),
    ...deployments.map((row) => removeRow("deployments", row)),
  ];
}

/** Returns whether the service has the archived spec, apart from its scale and updates of its secrets. */
export function matchesRevision(view: View, { spec }: Service, archived: ArchivedSpec): boolean {
  return isEquivalentSpec(
    withUpdatedSecrets(view, withScale(archived, spec)),
    withUpdatedSecrets(view, archiveSpec(view, spec)),
  );
}

export function archiveSpec(view: View, spec: ServiceSpec): ArchivedSpec {
  const { task } = spec;
  const networks = task.networks.map((attachment) => ({
    ...attachment,
    target: view.table("networks").get(attachment.target)?.spec.name ?? attachment.target,
  }));
  return {
    ...spec,
    task: { ...task, networks, container: { ...task.container, registryAuth: null } },
  };
}

/**
 * Returns the spec of a revision. Throws if one of its secrets or configs was removed,
 * because a new one with the same name may have different content.
 */
export function readArchivedSpec(
  view: View,
  archived: ArchivedSpec,
  revision: number | null,
): ServiceSpec {
  const file = findRemovedFile(archived, view);
  const [service] = view.table("services").by("name", archived.name.toLowerCase());
  if (file === null) {
    const kept = service
      ? withKeptState(view, service, archived)
      : withRecordedHostname(view, archived);
    return withCurrentFileNames(view, kept);
  }
  throw failure(
    "failed-precondition",
    `cannot roll back${revision === null ? "" : ` to revision ${revision}`}: service ${archived.name} used ${file}, which was removed; create the ${file.split(" ")[0]} and deploy the earlier settings again`,
  );
}

/** Returns the revision with this number. `owner` names the service or the stack in the error. */
export function requireRevision<R extends { readonly number: number }>(
  revisions: readonly R[],
  number: number,
  owner: string,
): R {
  const found = revisions.find((revision) => revision.number === number);
  if (found !== undefined) return found;
  const kept = revisions.map((revision) => revision.number).join(", ");
  throw failure(
    "not-found",
    `${owner} has no revision ${number}; ${kept === "" ? "it has no history" : `its revisions are ${kept}`}`,
  );
}

/**
 * Throws if the revision of a stack or a service has given up its images. `findRestorable` returns the
 * revision to advise instead.
 */
export function requireImages(
  { number, imageRemoval }: Revision & { readonly number: number },
  kind: "stack" | "service",
  name: string,
  findRestorable: () => { readonly number: number } | undefined = () => undefined,
): void {
  if (imageRemoval === undefined) return;
  throw failure(
    "failed-precondition",
    say`cannot roll back ${kind} ${name} to revision ${String(number)}: its images were removed because node ${imageRemoval.nodeName} was short of disk space; ${adviseRestorable(kind, name, findRestorable())}`,
  );
}

/** Advises what to do instead of restoring a revision that is lost. */
export function adviseRestorable(
  kind: "stack" | "service",
  name: string,
  restorable: { readonly number: number } | undefined,
): Message {
  const redeploy = "deploy that version again from its source";
  if (restorable === undefined) return redeploy;
  const flags = ["--to", String(restorable.number)];
  return say`${redeploy}, or run ${command(`${kind} rollback`, name, { flags })} for the newest other revision that can be restored`;
}

/** Returns the newest revision that has worked, can be restored and differs from the service. */
export function findRestorableRevision(view: View, service: Service): ServiceRevision | undefined {
  const revisions = listServiceRevisions(view, service.id);
  return revisions.findLast(
    ({ spec, imageRemoval }, index) =>
      revisions[index + 1]?.previousOutcome === "deployed" &&
      imageRemoval === undefined &&
      findMissingImage(view, spec) === undefined &&
      findRemovedFile(spec, view) === null &&
      !matchesRevision(view, service, spec),
  );
}

/** Returns the size of a value as JSON, in bytes. */
export function measureJson(value: unknown): number {
  return new TextEncoder().encode(JSON.stringify(value)).length;
}
