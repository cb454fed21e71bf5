/** Promotes the canaries of all services of a stack in one write. */
import { command, type Message, say } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { isUnaccepted } from "../../../manager/control/rollback-target.ts";
import { controlRollout } from "../../../manager/control/rollouts.ts";
import type { Service } from "../../../model/service.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import { getOutcome, type Member } from "../model/deployment.ts";
import { describeMembers } from "./deployment/history.ts";
import { findLatestDeployment } from "./deployment/records.ts";
import { findRevisionId } from "./service-revisions.ts";

/** Throws unless all canaries can be promoted, so that the stack is not left between two versions. */
export function promoteStack(
  view: View,
  stack: string,
  now: InstantMs,
): { readonly group: ActionGroup; readonly services: readonly Service[] } {
  const refuse = (reason: Message) =>
    failure("failed-precondition", say`cannot promote the deployment of stack ${stack}: ${reason}`);
  const services = [...view.table("services").by("stack", stack)]
    .filter((service) => service.updateStatus?.state !== "paused" && isUnaccepted(view, service))
    .sort((a, b) => (a.spec.name < b.spec.name ? -1 : 1));
  if (services.length === 0) throw refuse("none of its services has canaries that are held");
  const latest = findLatestDeployment(view, stack, now);
  // Canaries that a later update of a single service started do not belong to the revision.
  const isPending = ({ name, revisionId, outcome }: Member) =>
    outcome === null &&
    services.some(({ spec }) => spec.name === name) &&
    (revisionId === null || revisionId === findRevisionId(view, stack, name));
  const isFailure = ["failing", "paused", "failed", "partly rolled back"];
  if (latest?.members.some(isPending) && isFailure.includes(getOutcome(latest))) {
    const [first = "", ...rest] = services.map(({ spec }) => spec.name);
    throw refuse(
      say`a part of it has not succeeded (${describeMembers(latest) || (latest.failure?.message ?? getOutcome(latest))}); run ${command("stack abort", stack)}, or ${command("service promote", first, { rest })} to continue anyway`,
    );
  }
  const group = services.flatMap((service) => {
    if (service.canary == null) {
      throw refuse(`the canaries of service ${service.spec.name} are not all running yet`);
    }
    return controlRollout(view, service.id, "promote", now).group;
  });
  return { group, services };
}
