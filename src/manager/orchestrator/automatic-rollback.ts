/** The rollbacks that the leader begins by itself. */
import { abbreviate } from "../../lib/abbreviate.ts";
import { ShoalError } from "../../lib/errors.ts";
import { isJob, type ServiceSpec, type UpdateStatus } from "../../model/service.ts";
import { rolledBack } from "../../model/update-reason.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action } from "../../store/types.ts";
import { findRemovedFile } from "../common/file-names.ts";
import { type RestoredSpec, restoreSpec } from "../control/restored-spec.ts";
import { hooksOf } from "../hooks.ts";
import type { ReconcileContext } from "./context.ts";

type RollbackContext = Pick<ReconcileContext, "service" | "view" | "now">;

export interface UpdateFailure extends Pick<UpdateStatus, "isCausedByUser" | "failedTaskId"> {
  /** It begins with "due to", as in Docker. Viewers can read it. */
  readonly cause: string;
  readonly error: string;
}

/** Returns the write that restores the previous spec, or the reason why there is none. */
export function rollBackAutomatically(
  context: RollbackContext,
  { cause, error, isCausedByUser, failedTaskId }: UpdateFailure,
  details: Partial<UpdateStatus>,
): Action | string {
  const { service, view, now } = context;
  if (service.previousSpec === null) return "there is no previous spec to roll back to";
  const restoration = tryRestoration(context, service.previousSpec);
  if (typeof restoration === "string") return restoration;
  const updateStatus: UpdateStatus = {
    state: "rollback_started",
    startedAt: now,
    startedVersion: view.index,
    completedAt: null,
    ...rolledBack(cause, restoration.keepsNewPorts),
    failure: abbreviate(error, 2_000),
    ...(isCausedByUser && { isCausedByUser }),
    ...(failedTaskId && { failedTaskId }),
    ...details,
  };
  return updateRow("services", service, {
    ...restoration.changes,
    previousSpec: null,
    previousSpecVersion: null,
    updateStatus: isJob(service.spec) ? null : updateStatus,
  });
}

/** Returns the restored spec, or the reason why the same rollback would be refused to a user. */
export function tryRestoration(
  { service, view, now }: RollbackContext,
  spec: ServiceSpec,
): RestoredSpec | string {
  const missing = findRemovedFile(spec, view);
  if (missing !== null) return `the previous spec uses ${missing}, which was removed`;
  for (const hooks of hooksOf(view, "updates")) {
    const refusal = hooks.refuseRollback?.(view, service, spec) ?? null;
    if (refusal !== null) return refusal;
  }
  try {
    return restoreSpec(view, service, spec, now, "leader");
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    return `the previous spec is refused: ${error.message.replace(/^rpc error: .*? desc = /, "")}`;
  }
}
