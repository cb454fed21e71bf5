/** Networks: create one with its VNI and subnet, remove one that nothing uses. */

import { failure, ShoalError } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { canEncrypt, encryptedOption, isEncrypted } from "../../model/encryption.ts";
import { featureLevels } from "../../model/feature-level.ts";
import type { Network, NetworkSpec } from "../../model/network.ts";
import { mtuOption } from "../../model/network-options.ts";
import {
  automaticMtu,
  mtuWithin,
  overheadBytes,
  smallestUnderlay,
} from "../../model/overlay-mtu.ts";
import { isTerminal } from "../../model/task-state.ts";
import { validateNetworkSpec } from "../../model/validate.ts";
import { insertRow, removeRow, updateRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import { isAttached } from "../allocator/network-removal.ts";
import { planNetwork } from "../allocator/plan-network.ts";
import { managerBelowLevel } from "../feature-levels.ts";
import { ingressNetwork } from "../ingress.ts";
import { rpcError } from "./commit.ts";
import { lookUp } from "./lookup.ts";

const predefined = new Set(["bridge", "host", "none"]);

/** A new network. Of two planned from one view, the store refuses the later one as stale: it is planned again. */
export function createNetwork(
  view: View,
  spec: NetworkSpec,
  random: Random,
): { readonly id: string; readonly group: ActionGroup } {
  validateNetworkSpec(spec);
  if (predefined.has(spec.name)) {
    throw failure("forbidden", `operation is not permitted on predefined ${spec.name} network`);
  }
  for (const _ of view.table("networks").by("name", spec.name.toLowerCase())) {
    throw failure("conflict", `network with name ${spec.name} already exists`);
  }
  const ingress = spec.ingress ? ingressNetwork(view) : null;
  if (ingress !== null) {
    throw rpcError("conflict", `ingress network (${ingress.id}) is already present`);
  }
  if (isEncrypted({ spec })) refuseUnencryptable(view, spec);
  const numbers = planNetwork(view, spec);
  if (numbers instanceof ShoalError) throw numbers;
  const mtu = mtuOf(view, spec);
  const id = random.id();
  const row = { id, spec, ...numbers, mtu, cursor: numbers.gateway, removed: false };
  return { id, group: [insertRow("networks", row)] };
}

/** The network gone. Refused while a service uses it, or a task that is meant to run; what is stopping keeps it to its end. */
export function removeNetwork(
  view: View,
  reference: string,
): { readonly network: Network; readonly group: ActionGroup } {
  const network = lookUp(view, "networks", reference);
  for (const service of view.table("services").by("network", network.id)) {
    throw rpcError(
      "failed-precondition",
      network.spec.ingress
        ? `ingress network cannot be removed because service ${service.id} depends on it`
        : `network ${network.id} is in use by service ${service.id}`,
    );
  }
  for (const task of view.table("tasks").by("network", network.id)) {
    const isLeaving = isTerminal(task.desired) || isTerminal(task.status.state);
    const isWanted =
      task.attached !== undefined || view.table("services").get(task.serviceId) !== undefined;
    if (!isLeaving && isWanted) {
      throw rpcError("failed-precondition", `network ${network.id} is in use by task ${task.id}`);
    }
  }
  const removal = isAttached(view, network.id)
    ? updateRow("networks", network, { removed: true })
    : removeRow("networks", network);
  return { network, group: [removal] };
}

/** Refuses an encrypted network that no node could have, or that a manager would have sent as it is. */
function refuseUnencryptable(view: View, spec: NetworkSpec): void {
  const doing = `network ${spec.name}: the driver option ${encryptedOption}`;
  if (spec.ingress) {
    throw failure("not-implemented", `${doing} is not supported for the ingress network`);
  }
  const nodes = [...view.table("nodes").all()].filter(({ state }) => state === "ready");
  const old = managerBelowLevel(view, featureLevels.secrets);
  if (old !== undefined) {
    throw failure(
      "failed-precondition",
      `${doing} needs managers that know it; upgrade ${old.description?.hostname} first`,
    );
  }
  if (nodes.some(canEncrypt)) return;
  const [first] = nodes.flatMap(({ description }) => description ?? []);
  throw failure(
    "not-implemented",
    `${doing} is not supported by any node of this swarm: ${first?.hostname} says that ${first?.encryptionProblem}. Add a node that supports it, or leave the option out and join the nodes over an encrypted network, such as WireGuard, with \`--data-path-addr\``,
  );
}

/** Returns the option's value, or the smallest MTU of the nodes, minus the bytes that VXLAN and encryption add. */
function mtuOf(view: View, spec: NetworkSpec): number {
  const option = spec.driverOptions[mtuOption];
  if (option === undefined) {
    return automaticMtu(smallestUnderlay(view.table("nodes").all()).mtu, spec);
  }
  const mtu = Number(option);
  const least = 68 + overheadBytes(spec);
  if (!Number.isInteger(mtu) || mtu < least || mtu > 65_535) {
    throw failure(
      "invalid",
      `invalid value "${option}" for ${mtuOption}: bytes, ${least} to 65535`,
    );
  }
  return mtuWithin(mtu, spec);
}
