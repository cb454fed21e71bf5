/** Lists the revisions of a stack, and compares them with its services. */

import { withUpdatedSecrets } from "../../../manager/common/updated-files.ts";
import { differsOnlyInScale } from "../../../manager/control/rollback-target.ts";
import type { Service } from "../../../model/service.ts";
import type { View } from "../../../store/types.ts";
import { keepDecidedCount } from "../../scaling/model/count.ts";
import type { ArchivedSpec, StackRevision } from "../model/revision.ts";
import { findStackService } from "./deployment-steps.ts";
import { archiveSpec, matchesRevision } from "./service-revisions.ts";

/** Returns the revisions of a stack, oldest first. */
export function listStackRevisions(view: View, stack: string): readonly StackRevision[] {
  return [...view.table("stackRevisions").by("stack", stack)].sort((a, b) => a.number - b.number);
}

/** Returns whether the stack's services differ from those that the revision wrote. */
export function hasDrifted(view: View, { stack, services }: StackRevision): boolean {
  return (services ?? []).some((archived) => {
    const service = findStackService(view, stack, archived.name);
    return service === undefined || !matchesWithScale(view, service, archived);
  });
}

/** Returns whether a service has changed since the revision, other than by scaling, a forced restart or an update of a secret. */
export function wasEdited(view: View, { stack, services }: StackRevision): boolean {
  return (services ?? []).some((archived) => {
    const service = findStackService(view, stack, archived.name);
    if (service === undefined) return true;
    return isEdit(withUpdatedSecrets(view, archived), archiveSpec(view, service.spec));
  });
}

export function isEdit(before: ArchivedSpec, { task, ...rest }: ArchivedSpec): boolean {
  const { forceUpdate } = before.task;
  return !differsOnlyInScale({ ...rest, task: { ...task, forceUpdate } }, before);
}

function matchesWithScale(view: View, service: Service, archived: ArchivedSpec): boolean {
  const { mode } = keepDecidedCount(archived, service);
  const isSameScale = JSON.stringify(service.spec.mode) === JSON.stringify(mode);
  return isSameScale && matchesRevision(view, service, archived);
}
