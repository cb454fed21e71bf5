/** Places of users' containers on the cluster's networks: one task without service for each, which runs nothing. */
import type { InstantMs } from "../../lib/clock.ts";
import { ShoalError } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { canEncrypt, isEncrypted } from "../../model/encryption.ts";
import type { Network } from "../../model/network.ts";
import type { ContainerSpec, Task, TaskSpec } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { insertRow, removeRow } from "../../store/actions.ts";
import type { ActionGroup, View } from "../../store/types.ts";
import type { AttachReply, AttachRequest } from "../../wire/session.ts";
import { NetworkAddresses } from "../allocator/network-addresses.ts";
import { rpcError } from "./commit.ts";
import { lookUp } from "./lookup.ts";

/** The network if users' containers may join it. Throws in docker's words (swarmkit manager/resourceapi). */
export function findAttachable(view: View, reference: string): Network {
  const network = findNetwork(view, reference);
  if (network.spec.attachable) return network;
  throw rpcError("forbidden", `network ${reference} not manually attachable`);
}

/** A place on the network for a container of this node. It leaves the one that it had there, whose address it keeps unless it asks for another. */
export function attachContainer(
  view: View,
  nodeId: string,
  { address, aliases, container, ipv6Disabled, mac, network: reference }: AttachRequest,
  random: Random,
  now: InstantMs,
): { readonly reply: AttachReply; readonly group: ActionGroup } {
  const node = view.table("nodes").get(nodeId);
  if (node === undefined) throw rpcError("not-found", `node ${nodeId} not found`);
  const network = findAttachable(view, reference);
  if (isEncrypted(network) && !canEncrypt(node)) {
    const why = node.description?.encryptionProblem ?? "it is of an earlier release";
    throw rpcError(
      "failed-precondition",
      `network ${reference} is encrypted, which this node cannot do: ${why}`,
    );
  }
  const before = [...view.table("tasks").by("network", network.id)].filter(
    (task) => task.nodeId === nodeId && task.attached?.id === container.id,
  );
  const addresses = new NetworkAddresses(view);
  const [held] = before
    .filter((task) => !isTerminal(task.status.state))
    .flatMap(({ attachments }) => attachments);
  const given =
    held !== undefined && (address === null || address === held.address)
      ? held
      : addresses.attachOne(network.id, address);
  if ("reason" in given) throw rpcError("failed-precondition", given.reason);
  const attachment = { ...given, aliases, ...(mac === null ? {} : { mac }) };
  if (mac !== null && isMacInUse(view, network.id, mac, before)) {
    throw rpcError(
      "failed-precondition",
      `MAC address ${mac} is already in use on network ${network.spec.name}; choose another one, or leave it out`,
    );
  }
  const sysctls = ipv6Disabled ? { "net.ipv6.conf.all.disable_ipv6": "1" } : {};
  const id = random.id();
  const row: Omit<Task, "meta"> = {
    id,
    serviceId: "",
    serviceName: "",
    serviceLabels: {},
    slot: 0,
    nodeId,
    spec: {
      ...nothingToRun,
      container: { ...noContainer, sysctls },
      networks: [{ target: network.id, aliases }],
    },
    specVersion: 0,
    desired: "running",
    startNotBefore: null,
    waitsFor: null,
    status: {
      state: "running",
      message: "attached",
      error: null,
      exitCode: null,
      containerId: container.id,
      pid: 0,
      at: now,
      appliedAt: now,
    },
    attachments: [attachment],
    hostPorts: [],
    genericResources: [],
    attached: container,
  };
  return {
    reply: { taskId: id, attachment },
    group: [
      // The network's row keeps two managers from giving one address twice, and the network from being removed meanwhile.
      ...addresses.cursorsOf([network.id]),
      ...before.map((task) => removeRow("tasks", task)),
      insertRow("tasks", row),
    ],
  };
}

/** These places are free again, as far as they are this node's. */
export function detachContainers(
  view: View,
  nodeId: string,
  taskIds: readonly string[],
): { readonly group: ActionGroup } {
  const tasks = [...new Set(taskIds)].flatMap((id) => view.table("tasks").get(id) ?? []);
  const own = tasks.filter((task) => task.attached !== undefined && task.nodeId === nodeId);
  return { group: own.map((task) => removeRow("tasks", task)) };
}

/** VXLAN forwards by MAC address, so a duplicate would take the traffic of the endpoint that has it. */
function isMacInUse(view: View, networkId: string, mac: string, own: readonly Task[]): boolean {
  return [...view.table("tasks").by("network", networkId)].some(
    (task) =>
      !own.includes(task) &&
      !isTerminal(task.status.state) &&
      task.attachments.some((one) => one.networkId === networkId && one.mac === mac),
  );
}

function findNetwork(view: View, reference: string): Network {
  try {
    return lookUp(view, "networks", reference);
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    throw rpcError(error.code, error.message);
  }
}

const noContainer: ContainerSpec = {
  image: "",
  labels: {},
  command: [],
  args: [],
  hostname: null,
  env: [],
  dir: null,
  user: null,
  groups: [],
  readOnly: false,
  stopSignal: null,
  stopGraceNs: null,
  hosts: [],
  dns: null,
  capabilityAdd: [],
  capabilityDrop: [],
  sysctls: {},
  ulimits: [],
  mounts: [],
  noNewPrivileges: false,
  oomScoreAdj: 0,
  init: null,
  isolation: null,
  tty: false,
  openStdin: false,
  health: null,
  secrets: [],
  configs: [],
  seccomp: null,
  registryAuth: null,
};
const nothingToRun: TaskSpec = {
  container: noContainer,
  limits: null,
  reservations: null,
  genericReservations: [],
  restart: null,
  placement: null,
  networks: [],
  logDriver: null,
  forceUpdate: 0,
};
