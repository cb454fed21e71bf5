/** A task: one run of a service's container, on one node, never moved (swarmkit design/task_model.md). */
import type { InstantMs } from "../lib/clock.ts";
import type { PublishedPort } from "./port.ts";
import type { GenericReservation, GenericResource, Limits, Resources } from "./resources.ts";
import type { Labels, Stored } from "./stored.ts";
import { isTerminal, type TaskState } from "./task-state.ts";

export interface Mount {
  readonly kind: "bind" | "volume" | "tmpfs";
  /** Host path of a bind, name of a volume (null: an anonymous one), null for tmpfs. */
  readonly source: string | null;
  readonly target: string;
  readonly readOnly: boolean;
  /** Bind only; docker's default rprivate. */
  readonly propagation: string | null;
  /** tmpfs only; null is the kernel's default. */
  readonly sizeBytes: number | null;
  /** tmpfs only, as a number; null is 01777. */
  readonly mode: number | null;
  /** tmpfs only: further mount options, over docker's own; absent: none. */
  readonly tmpfsOptions?: readonly string[];
  /** Bind only: a source that is not there is made, as a directory. */
  readonly createSource: boolean;
  /** Where and how a container's request spelled it, for inspect. Absent for `Binds` and tasks. */
  readonly written?: {
    readonly field: "Mounts" | "Tmpfs" | "Volumes";
    readonly target: string;
    readonly consistency?: string;
  };
  /** Bind only: mounts below the source are left out. */
  readonly nonRecursive: boolean;
  /** Bind only: with `readOnly`, mounts below the source can be written as they are; absent: false. */
  readonly writableBelow?: boolean;
  /** Volume only; null: all defaults. */
  readonly volume: VolumeOptions | null;
}
export interface VolumeOptions {
  /** A new volume stays empty; otherwise it begins as what the image has at the target. */
  readonly noCopy: boolean;
  /** Path below the volume's root that is mounted; empty: the root. */
  readonly subpath: string;
  readonly labels: Labels;
  /** For a volume that does not exist yet; null: the local driver without options. */
  readonly driver: {
    readonly name: string;
    readonly options: Readonly<Record<string, string>>;
  } | null;
}
/** A health check as docker's API has it; null or 0 is the image's value, then docker's default. */
export interface HealthConfig {
  /** Empty: the image's. `["NONE"]`: no check. */
  readonly test: readonly string[];
  readonly intervalNs: number;
  readonly timeoutNs: number;
  readonly startPeriodNs: number;
  readonly startIntervalNs: number;
  readonly retries: number;
}
/** A secret or config as a task reads it. */
export interface FileReference {
  readonly id: string;
  readonly name: string;
  readonly file: {
    /** Secrets: below /run/secrets unless absolute. Configs: below the root. */
    readonly name: string;
    /** Decimal numbers. */
    readonly uid: string;
    readonly gid: string;
    /** Permission bits. */
    readonly mode: number;
  };
}
export interface ContainerSpec {
  readonly image: string;
  readonly labels: Labels;
  /** Replaces the image's entrypoint when not empty (Docker's ContainerSpec.Command). */
  readonly command: readonly string[];
  /** True: the image's entrypoint does not count, even where `command` is empty. Absent: false. */
  readonly ignoresEntrypoint?: boolean;
  /** Replaces the image's command when not empty. */
  readonly args: readonly string[];
  readonly hostname: string | null;
  readonly env: readonly string[];
  readonly dir: string | null;
  readonly user: string | null;
  readonly groups: readonly string[];
  readonly readOnly: boolean;
  readonly stopSignal: string | null;
  /** Null: 10 s. */
  readonly stopGraceNs: number | null;
  /** `ADDRESS NAME…` lines as in /etc/hosts (Docker's ContainerSpec.Hosts). */
  readonly hosts: readonly string[];
  readonly dns: {
    readonly nameservers: readonly string[];
    readonly search: readonly string[];
    readonly options: readonly string[];
  } | null;
  readonly capabilityAdd: readonly string[];
  readonly capabilityDrop: readonly string[];
  readonly sysctls: Readonly<Record<string, string>>;
  readonly ulimits: readonly {
    readonly name: string;
    readonly soft: number;
    readonly hard: number;
  }[];
  readonly mounts: readonly Mount[];
  readonly noNewPrivileges: boolean;
  /** The user asked for no SELinux label, which no container has here. */
  readonly selinuxDisabled?: true;
  /** The service's tasks run without an AppArmor profile. */
  readonly appArmorDisabled?: true;
  readonly oomScoreAdj: number;
  /** True: a small init is process 1 and takes care of orphans. */
  readonly init: boolean | null;
  /** Set by a node with `--init` on a container that leaves `init` open. */
  readonly defaultInit?: true;
  /** The node's `default-shm-size` when the container was created. It is set only in container records. */
  readonly defaultShmBytes?: number;
  /** The shell of a `CMD-SHELL` health check. If absent, it is `/bin/sh -c`. */
  readonly shell?: readonly string[];
  readonly isolation: string | null;
  readonly tty: boolean;
  readonly openStdin: boolean;
  /** Null: the image's. */
  readonly health: HealthConfig | null;
  readonly secrets: readonly FileReference[];
  readonly configs: readonly FileReference[];
  /** Null: docker's default profile. A custom one is the text of docker's format. */
  readonly seccomp: "unconfined" | { readonly profile: string } | null;
  /** The client's X-Registry-Auth, for the nodes that pull the image; never shown. */
  readonly registryAuth: string | null;
}
export interface RestartPolicy {
  readonly condition: "none" | "on-failure" | "any";
  readonly delayNs: number | null;
  readonly maxAttempts: number | null;
  readonly windowNs: number | null;
}
export interface Placement {
  readonly constraints: readonly string[];
  /** `node.labels.X` or `engine.labels.X`, outermost first. */
  readonly spreadOver: readonly string[];
  /** 0: no limit. */
  readonly maxReplicas: number;
  readonly platforms: readonly { readonly os: string; readonly architecture: string }[];
}
export interface NetworkAttachmentSpec {
  /** Network id. */
  readonly target: string;
  readonly aliases: readonly string[];
  /** See endpoint-options.ts. Absent: none. */
  readonly driverOptions?: Readonly<Record<string, string>>;
}
/** The spec of a task; copied from its service when the task is made. */
export interface TaskSpec {
  readonly container: ContainerSpec;
  readonly limits: Limits | null;
  readonly reservations: Resources | null;
  readonly genericReservations: readonly GenericReservation[];
  readonly restart: RestartPolicy | null;
  readonly placement: Placement | null;
  readonly networks: readonly NetworkAttachmentSpec[];
  readonly logDriver: {
    readonly name: string;
    readonly options: Readonly<Record<string, string>>;
  } | null;
  readonly forceUpdate: number;
}
export interface TaskStatus {
  readonly state: TaskState;
  /** The current activity, e.g. "preparing"; shown to the user. */
  readonly message: string;
  /** Why it failed, or why it waits; null when all is well. */
  readonly error: string | null;
  readonly exitCode: number | null;
  readonly containerId: string | null;
  /** Init's pid on its node; 0 when unknown. */
  readonly pid: number;
  /** When the state was reached, by the clock of whoever saw it. */
  readonly at: InstantMs;
  /** When a manager stored this status, by its own clock; null in reports. */
  readonly appliedAt: InstantMs | null;
  /** Host-mode ports as they are in force; absent: none. */
  readonly ports?: readonly PublishedPort[];
}
/** An address of a task on a network. */
export interface Attachment {
  readonly networkId: string;
  /** Dotted IPv4, without prefix length. */
  readonly address: string;
  readonly prefixLength: number;
  /** On an overlay network, 02:42 followed by the address, unless the user chose another. */
  readonly mac: string;
  readonly aliases: readonly string[];
  /** Absent: none. */
  readonly ipv6?: { readonly address: string; readonly prefixLength: number };
  /** The network is encrypted between nodes. Absent: it is not. */
  readonly encrypted?: true;
}
export interface PastFailure {
  readonly nodeId: string;
  readonly at: InstantMs;
}
/** A container that a user made on a node, as others on its networks know it. */
export interface AttachedContainer {
  /** 64 hex digits. */
  readonly id: string;
  readonly name: string;
  readonly hostname: string;
}
/** The node that has the local volumes of a slot. */
export interface DataLocation {
  readonly nodeId: string;
  /** The hostname is copied, because the node may be removed. */
  readonly nodeName: string;
  /** The volume names as the spec has them, with templates not expanded. */
  readonly volumes: readonly string[];
  /** The task that ran there. The location of a younger task takes precedence. */
  readonly writer: Stored;
}
/** The state of a task that counts as stopped, but whose silent node is not told to stop it. */
export interface Suspension {
  /** The desired state that the task gets back if it continues. */
  readonly desired: TaskState;
  /** A replacement ran after the node's grace period had ended, so it wins when the node returns. */
  readonly isOverdue: boolean;
}
export interface Task extends Stored {
  readonly serviceId: string;
  readonly serviceName: string;
  readonly serviceLabels: Labels;
  /** From 1 for replicated services and jobs; 0 for global ones, whose identity is the node. Users see shownSlot. */
  readonly slot: number;
  /** The run of its job that it belongs to; absent: its service is no job. */
  readonly jobIteration?: number;
  readonly nodeId: string | null;
  readonly spec: TaskSpec;
  /** Version of the service's spec that this task was made from. */
  readonly specVersion: number;
  readonly desired: TaskState;
  /** With desired `ready`: not to run before this (restart delay). */
  readonly startNotBefore: InstantMs | null;
  /** With desired `ready`: the task whose end this one waits for. */
  readonly waitsFor: string | null;
  /** The running task of its slot that it takes over from: that one stops once this one runs. Absent: none. */
  readonly replaces?: string;
  /** The task of a higher priority that it was stopped for; absent: none. */
  readonly madeRoomFor?: { readonly name: string; readonly priority: number };
  /** Recent failures of earlier tasks of its slot and spec, whose rows may be gone; absent: none. */
  readonly pastFailures?: readonly PastFailure[];
  /** Where the slot's data was when this task was placed, or before that, created. Absent if the slot had none. */
  readonly data?: DataLocation;
  /** Read it with `isSuspended`: it can remain on a task that has ended. */
  readonly suspension?: Suspension | null;
  /** Set if the task stopped because its node fell silent or was shut down. Such a task uses no restart attempt. */
  readonly stopReason?: "node-silent" | "node-shutdown" | "original-returned" | null;
  readonly status: TaskStatus;
  /** When a manager stored that it runs, by its own clock; null or absent before. Update monitoring counts from it. */
  readonly runningAt?: InstantMs | null;
  readonly attachments: readonly Attachment[];
  /** Host-mode ports that the service publishes; a port of 0 is chosen by the node. */
  readonly hostPorts: readonly PublishedPort[];
  /** Generic resources of its node that it was given when it was placed. */
  readonly genericResources: readonly GenericResource[];
  /** Of a task without service: it runs nothing, but holds the place of this container on a network (swarmkit's NetworkAttachmentSpec). Absent: a service's task. */
  readonly attached?: AttachedContainer;
}

/** Returns true if the task continues when its silent node returns in time. */
export function isSuspended({ suspension, desired, status }: Task): boolean {
  return suspension != null && desired === "shutdown" && !isTerminal(status.state);
}

/** The place of a task in its service: its slot, or the node of a global one. */
export type TaskPlace = Pick<Task, "slot" | "nodeId" | "jobIteration">;

/** `service.slot.taskID`, or `service.nodeID.taskID` for a global service (swarmkit api/naming). */
export function taskName(task: TaskPlace & Pick<Task, "serviceName" | "id">): string {
  return `${task.serviceName}.${placeText(task)}.${task.id}`;
}
/** The slot as users see it, or the node of a global service's task. */
export function placeText(task: TaskPlace): string {
  return task.slot > 0 ? String(shownSlot(task)) : (task.nodeId ?? "");
}
/** The slot as users see it: docker counts those of a job from 0. */
export function shownSlot({ slot, jobIteration }: TaskPlace): number {
  return slot > 0 && jobIteration !== undefined ? slot - 1 : slot;
}
/** The slot key: the number of a replicated service's slot, the node of a global one's. */
export function slotKey(task: Pick<Task, "slot" | "nodeId">): string {
  return task.slot > 0 ? String(task.slot) : (task.nodeId ?? "");
}
