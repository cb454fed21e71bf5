/** Stores registry logins, and selects the ones that a node may receive. */

import { getStack } from "../../features/access/model/user.ts";
import { isStandbyNode } from "../../features/volumes/model/copies.ts";
import { command, say } from "../../lib/advice.ts";
import { failure } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { listImagePulls } from "../../model/image-mounts.ts";
import {
  describeLoginScope,
  type RegistryLogin,
  type RegistryLoginSpec,
  validateRegistryLogin,
} from "../../model/registry-login.ts";
import type { Labels } from "../../model/stored.ts";
import type { ContainerSpec } from "../../model/task.ts";
import { isBefore, isTerminal } from "../../model/task-state.ts";
import { insertRow, removeRow, updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import type { LoginsRequest } from "../../wire/registry-logins.ts";
import { getTaskLabels } from "../common/lookup.ts";
import { servicesUsing } from "../common/task-volumes.ts";

const stackLoginsMax = 100;

/** Returns the action that creates the login, or replaces the one for the same host and stack. */
export function setRegistryLogin(view: View, spec: RegistryLoginSpec, random: Random): ActionGroup {
  validateRegistryLogin(spec);
  const existing = findLogin(view, spec.host, spec.stack);
  if (existing !== undefined) return [updateRow("registryLogins", existing, spec)];
  if ([...view.table("registryLogins").by("stack", `/${spec.stack}`)].length >= stackLoginsMax) {
    throw failure(
      "invalid",
      say`${describeLoginScope(spec)} already has ${stackLoginsMax} registry logins; remove one with ${command("registry logout", null, { rest: [{ placeholder: "HOST" }] })}`,
    );
  }
  return [insertRow("registryLogins", { id: random.id(), ...spec })];
}

export function removeRegistryLogin(view: View, host: string, stack: string): ActionGroup {
  const login = findLogin(view, host, stack);
  if (login !== undefined) return [removeRow("registryLogins", login)];
  throw failure("not-found", `${describeLoginScope({ stack })} has no login for registry ${host}`);
}

/**
 * Returns the stack's login and then the swarm's login for `host`, which is the registry of the
 * requested image. Throws "forbidden" unless the rows show that the node has to pull that image.
 */
export function selectLoginsForNode(
  view: View,
  nodeId: string,
  request: LoginsRequest,
  host: string,
): readonly RegistryLogin[] {
  const owners = requireImageOwners(view, nodeId, request);
  const stacks = owners.flatMap(({ labels }) => getStack(labels) || []);
  return listLogins(view, stacks, host);
}

/** Returns the logins of the stacks for `host`, and then the swarm's. */
export function listLogins(
  view: View,
  stacks: readonly string[],
  host: string,
): readonly RegistryLogin[] {
  return [...new Set([...stacks, ""])].flatMap((stack) => findLogin(view, host, stack) ?? []);
}

/** A service for which a node has to pull an image. */
interface ImageOwner {
  readonly labels: Labels;
  /** The service's credentials, if they are for the registry of the image. */
  readonly registryAuth: ContainerSpec["registryAuth"];
}

/** Throws "forbidden" unless the rows show that the node has to pull the image. */
export function requireImageOwners(
  view: View,
  nodeId: string,
  request: LoginsRequest,
): readonly ImageOwner[] {
  const owners = findImageOwners(view, nodeId, request);
  if (owners.length > 0) return owners;
  throw failure(
    "forbidden",
    `node ${nodeId} has no ${request.kind} for which it has to pull this image`,
  );
}

function findImageOwners(
  view: View,
  nodeId: string,
  { kind, id, image }: LoginsRequest,
): readonly ImageOwner[] {
  const toOwners = (container: ContainerSpec, labels: Labels) =>
    listImagePulls(container)
      .filter((pull) => pull.image === image)
      .map(({ registryAuth }) => ({ labels, registryAuth }));
  if (kind === "task") {
    const task = view.table("tasks").get(id);
    if (task?.nodeId !== nodeId || task.serviceId === "") return [];
    const isPreparing = !isTerminal(task.desired) && isBefore(task.status.state, "starting");
    return isPreparing ? toOwners(task.spec.container, getTaskLabels(view, task)) : [];
  }
  const volume = view.table("volumes").get(id);
  if (volume !== undefined && isStandbyNode(volume, nodeId)) {
    return servicesUsing(volume.name, view).flatMap(({ spec }) =>
      toOwners(spec.task.container, spec.labels),
    );
  }
  const transfer = volume?.transfer;
  if (transfer?.kind !== "move" || transfer.nodeId !== nodeId) return [];
  return transfer.serviceIds
    .flatMap((serviceId) => view.table("services").get(serviceId)?.spec ?? [])
    .flatMap(({ task, labels }) => toOwners(task.container, labels));
}

function findLogin(view: View, host: string, stack: string): RegistryLogin | undefined {
  const [login] = view.table("registryLogins").by("key", `${host}/${stack}`);
  return login;
}
