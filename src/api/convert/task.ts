/** Tasks as docker's JSON tells them. */
import { toGoErrorText } from "../../lib/go-errors.ts";
import type { Network } from "../../model/network.ts";
import { displaySlot, type Task } from "../../model/task.ts";
import { errorWithNotice } from "../../model/task-notice.ts";
import type { TaskState } from "../../model/task-state.ts";
import { writeGenericResource } from "./generic-resource.ts";
import { writeAttachedNetwork } from "./network.ts";
import { omitEmpty, omitNull } from "./omit-empty.ts";
import { writePort } from "./service-spec.ts";
import { writeMeta } from "./stored.ts";
import { writeTaskSpec } from "./task-spec.ts";
import { timeText } from "./time.ts";

/** The JSON written for a row, and the networks that were written with it. */
interface Written {
  readonly networks: readonly Network[];
  readonly text: string;
}
/** Rows never change, so a row is written once however often it is asked for: waiting clients ask five times a second. */
const written = new WeakMap<Task, Written>();

/** The JSON text of a task; `networks` by id are those that it may be attached to. */
export function taskText(task: Task, networks: ReadonlyMap<string, Network>): string {
  const attached = task.attachments.flatMap(({ networkId }) => networks.get(networkId) ?? []);
  const known = written.get(task);
  if (
    known !== undefined &&
    known.networks.length === attached.length &&
    known.networks.every((network, index) => network === attached[index])
  ) {
    return known.text;
  }
  const text = JSON.stringify(writeTask(task, networks));
  written.set(task, { networks: attached, text });
  return text;
}

/** A task; `networks` by id are those that it may be attached to. */
function writeTask(task: Task, networks: ReadonlyMap<string, Network>): object {
  const attachments = task.attachments.flatMap((attachment) => {
    const network = networks.get(attachment.networkId);
    if (network === undefined) return [];
    const address = `${attachment.address}/${attachment.prefixLength}`;
    return [{ Network: writeAttachedNetwork(network), Addresses: [address] }];
  });
  return {
    ...writeMeta(task),
    Labels: {},
    Spec: writeTaskSpec(task.spec, false),
    ...omitEmpty({ ServiceID: task.serviceId, Slot: displaySlot(task), NodeID: task.nodeId }),
    Status: writeTaskStatus(task),
    DesiredState: shownDesired(task),
    ...(task.jobIteration !== undefined && {
      JobIteration: omitEmpty({ Index: task.jobIteration }),
    }),
    ...omitEmpty({
      GenericResources: task.genericResources.map(writeGenericResource),
    }),
    ...(attachments.length > 0 && { NetworksAttachments: attachments }),
  };
}

/** The desired state as docker shows it: a job's task is to complete, and stays so when it has. */
export function shownDesired({ jobIteration, desired, status }: Task): TaskState {
  if (jobIteration === undefined || desired === "remove") return desired;
  return desired === "running" || status.state === "complete" ? "complete" : desired;
}

function writeTaskStatus(task: Task): object {
  const { status } = task;
  const container =
    status.containerId === null && status.exitCode === null
      ? null
      : {
          ContainerID: status.containerId ?? "",
          PID: status.pid,
          ExitCode: status.exitCode ?? 0,
        };
  return omitNull({
    Timestamp: timeText(status.at),
    State: status.state,
    Message: status.message,
    Err: errorWithNotice(toGoErrorText(status.error ?? ""), task),
    ContainerStatus: container,
    PortStatus: omitEmpty({ Ports: status.ports?.map(writePort) }),
  });
}
