/**
 * An atomic deployment or a rollback removes a service at its end, so another service can have the same
 * route meanwhile, as after a rename. It can also add a service for a path that another one answers.
 * This file decides which of them gets the requests.
 */
import { isReadyForRequests } from "../../../manager/common/ready-tasks.ts";
import type { Service } from "../../../model/service.ts";
import type { Change, View } from "../../../store/types.ts";
import { isAtomic, listRemovals } from "../../stacks/model/deployment.ts";
import { getOwner } from "./hosts.ts";

/** Returns the IDs of the services that the stack's deployment will remove, unless it fails. */
function listLeaving(view: View, stack: string): readonly string[] {
  const [deployment] = view.table("deployments").by("open", `stack/${stack}`);
  return deployment ? listRemovals(deployment) : [];
}

/** Returns true for a service that the open atomic deployment of its stack has created. */
function isArriving(view: View, service: Service): boolean {
  const [deployment] = view.table("deployments").by("open", `stack/${getOwner(service)}`);
  const isNew = (service.meta.createdVersion ?? 0) > (deployment?.startIndex ?? 0);
  return deployment !== undefined && isAtomic(deployment) && isNew;
}

/** Returns the stack for which the change may alter the result of `listLeaving` or `isArriving`. */
function findDeployedStack({ table, before, after }: Change): string | undefined {
  if (table !== "deployments") return undefined;
  if (before?.result === null && after?.result !== null && isAtomic(before))
    return before.subject.id;
  return [before, after].find((row) => row && listRemovals(row).length > 0)?.subject.id;
}

/** Returns the services whose routes the change may hand over, or take back. */
export function listHandoverServices(change: Change, view: View): Iterable<Service> {
  const stack = findDeployedStack(change);
  if (stack !== undefined) return view.table("services").by("stack", stack);
  const task = change.table === "tasks" ? (change.after ?? change.before) : null;
  const service = task && view.table("services").get(task.serviceId);
  if (!service) return [];
  return isArriving(view, service) || listLeaving(view, getOwner(service)).length > 0
    ? [service]
    : [];
}

export interface Handover {
  /** The services that the deployment removes. */
  readonly leaving: ReadonlySet<Service>;
  /** The other services that are not ready to take requests from them. */
  readonly unready: ReadonlySet<Service>;
  /** The new services that are not ready to take requests from any other one. */
  readonly starting: ReadonlySet<Service>;
}

/** `services` belong to `stack`, and have the same host name. */
export function findHandover(view: View, stack: string, services: readonly Service[]): Handover {
  const removals = new Set(services.length > 1 ? listLeaving(view, stack) : []);
  const leaving = new Set(services.filter(({ id }) => removals.has(id)));
  const staying = leaving.size === 0 ? [] : services.filter((one) => !leaving.has(one));
  const arriving = services.length > 1 ? services.filter((one) => isArriving(view, one)) : [];
  const selectUnready = (some: readonly Service[]) =>
    new Set(some.filter((service) => !isReadyForRequests(view, service)));
  // The first services of a host name take no requests from each other.
  const starting = selectUnready(arriving.length < services.length ? arriving : []);
  return { leaving, unready: selectUnready(staying), starting };
}
