/** Validates the agents' reports and converts them to row changes. */

import { isRoundTrip } from "../../features/distance/model/round-trip.ts";
import { isMeshStatus } from "../../features/mesh/model/reported-status.ts";
import type { InstantMs } from "../../lib/clock.ts";
import { parseIpv4 } from "../../lib/ipv4.ts";
import { parseIpv6 } from "../../lib/ipv6.ts";
import { nodeDevicesMax } from "../../model/device-reservations.ts";
import { newVolumesMax } from "../../model/first-start.ts";
import type { ConditionEffect, NodeDescription } from "../../model/node.ts";
import { otherAddressesMax } from "../../model/node.ts";
import { conditionEffects } from "../../model/node-conditions.ts";
import type { PublishedPort } from "../../model/port.ts";
import { isReasonFor } from "../../model/reason.ts";
import type { Task, TaskStatus } from "../../model/task.ts";
import {
  type TaskError,
  type TaskReason,
  taskError,
  taskReasonKinds,
} from "../../model/task-reason.ts";
import { isBefore, isTerminal, type TaskState } from "../../model/task-state.ts";
import { isVolumeName } from "../../model/volume.ts";
import { updateRow } from "../../store/actions.ts";
import type { Action } from "../../store/types.ts";
import type { StatusReport } from "../../wire/session.ts";
import {
  bootTextLengthMax,
  conditionsMax,
  descriptionLengthMax,
  idLengthMax,
  portsMax,
  statusTextLengthMax,
} from "./limits.ts";

/** The states that an agent may report. Only managers set the other states. */
const reportableStates: ReadonlySet<TaskState> = new Set<TaskState>([
  "accepted",
  "preparing",
  "ready",
  "starting",
  "running",
  "complete",
  "shutdown",
  "failed",
  "rejected",
]);

/**
 * Returns the action that stores a status reported by node `nodeId`. Returns null if the task does
 * not exist, belongs to another node, is already in a later state, or has the same status.
 */
export function storeStatus(
  task: Task | undefined,
  nodeId: string,
  status: TaskStatus,
  now: InstantMs,
): Action | null {
  if (task === undefined || task.nodeId !== nodeId) return null;
  // Ignore reports for a task that is not assigned yet or has already ended. The observed state
  // never moves backward.
  if (isBefore(task.status.state, "assigned") || isTerminal(task.status.state)) return null;
  if (isBefore(status.state, task.status.state) || isSameStatus(task.status, status)) return null;
  const startsRunning = status.state === "running" && (task.runningAt ?? null) === null;
  return updateRow("tasks", task, {
    status: { ...withoutActions(status), appliedAt: now },
    ...(startsRunning ? { runningAt: now } : {}),
  });
}

/** Validates a status report and truncates its strings. Returns null if it is malformed. */
export function parseStatusReport(report: unknown): StatusReport | null {
  if (!isRecord(report) || typeof report["taskId"] !== "string") return null;
  const status = report["status"];
  if (!isRecord(status) || !reportableStates.has(status["state"] as TaskState)) return null;
  const { state, message, error, exitCode, containerId, pid, at, warning } = status;
  const ports = status["ports"] ?? [];
  if (!Array.isArray(ports) || ports.length > portsMax || !ports.every(isPort)) return null;
  if (typeof message !== "string" || !isNumber(at) || !isNumber(pid)) return null;
  if (error !== null && typeof error !== "string") return null;
  if (exitCode !== null && !isNumber(exitCode)) return null;
  if (containerId !== null && !isShortText(containerId)) return null;
  return {
    taskId: report["taskId"],
    status: {
      state: state as TaskState,
      message: message.slice(0, statusTextLengthMax),
      ...(error === null ? { error } : parseTaskError(error, status["reason"])),
      exitCode,
      containerId,
      pid,
      at: at as InstantMs,
      appliedAt: null,
      ...(ports.length > 0 && { ports }),
      ...(state === "running" && status["isUnready"] === true && { isUnready: true }),
      ...parseNewVolumes(status["newVolumes"]),
      ...(typeof warning === "string" && { warning: warning.slice(0, statusTextLengthMax) }),
    },
  };
}

function parseNewVolumes(names: unknown): Pick<TaskStatus, "newVolumes"> {
  if (!Array.isArray(names) || names.length === 0 || names.length > newVolumesMax) return {};
  const isValid = names.every((name) => typeof name === "string" && isVolumeName(name));
  return isValid ? { newVolumes: names } : {};
}

/**
 * Truncates a reported error, and keeps only the known fields of its reason. The store derives a
 * reason from the text if the node has sent none that is valid.
 */
function parseTaskError(error: string, reported: unknown): TaskError {
  const text = error.slice(0, statusTextLengthMax);
  if (!isReasonFor(reported, taskReasonKinds, error)) return taskError(text);
  const reason = reported as TaskReason;
  if (reason.kind === "wrong-port") {
    const { kind, isHealthy, startPeriodMs } = reason;
    const isValid = typeof isHealthy === "boolean" && isNumber(startPeriodMs);
    return isValid ? taskError(text, { kind, isHealthy, startPeriodMs }) : taskError(text);
  }
  const { kind } = reason;
  const isFromScheduler = kind === "no-suitable-node" || kind === "volume-node-unsuitable";
  return isFromScheduler ? taskError(text) : taskError(text, { kind });
}

/** Returns whether the value is a valid node description. */
export function isDescription(value: unknown): value is NodeDescription {
  if (!isRecord(value) || !isRecord(value["resources"]) || !isRecord(value["engineLabels"])) {
    return false;
  }
  const stringFields = ["hostname", "os", "architecture", "engineVersion", "dataPathAddress"];
  return (
    stringFields.every((name) => typeof value[name] === "string") &&
    isNumber(value["resources"]["nanoCpus"]) &&
    isNumber(value["resources"]["memoryBytes"]) &&
    isNumber(value["underlayMtu"]) &&
    isOtherAddresses(value["otherAddresses"] ?? []) &&
    Number.isInteger(value["otherAddressesPort"] ?? 0) &&
    (value["externalDataPath"] ?? true) === true &&
    [value["routes"], value["nameServers"] ?? [], value["runtimes"] ?? []].every(
      (list) => Array.isArray(list) && list.every((item) => typeof item === "string"),
    ) &&
    Object.values(value["engineLabels"]).every((label) => typeof label === "string") &&
    (value["certificate"] === undefined || isCertificateDigests(value["certificate"])) &&
    ["undefined", "string"].includes(typeof (value["encryptionProblem"] ?? "")) &&
    Number.isSafeInteger(value["featureLevel"] ?? 0) &&
    (value["genericResources"] === undefined || isResources(value["genericResources"])) &&
    isVolumeDrivers(value["volumeDrivers"] ?? []) &&
    isDevices(value["devices"] ?? []) &&
    isConditions(value["conditions"] ?? []) &&
    isNumber(value["reservedMemoryBytes"] ?? 0) &&
    (value["boot"] === undefined || isBootStatus(value["boot"])) &&
    (value["roundTrip"] === undefined || isRoundTrip(value["roundTrip"])) &&
    (value["userNamespaces"] === undefined || isUserNamespaceSupport(value["userNamespaces"])) &&
    (value["mesh"] === undefined || isMeshStatus(value["mesh"])) &&
    JSON.stringify(value).length <= descriptionLengthMax
  );
}

function isOtherAddresses(value: unknown): boolean {
  const isAddress = (text: unknown) =>
    typeof text === "string" && (parseIpv4(text) ?? parseIpv6(text)) !== null;
  return Array.isArray(value) && value.length <= otherAddressesMax && value.every(isAddress);
}

function isUserNamespaceSupport(value: unknown): boolean {
  return isRecord(value) && (value["problem"] === null || typeof value["problem"] === "string");
}

function isBootStatus(value: unknown): boolean {
  if (!isRecord(value)) return false;
  const failed = value["failedOrder"] ?? { id: "", error: "" };
  const isShortText = (text: unknown) =>
    typeof text === "string" && text.length <= bootTextLengthMax;
  return (
    isRecord(failed) &&
    [value["id"], value["problem"] ?? "", failed["id"], failed["error"]].every(isShortText)
  );
}

function isCertificateDigests(value: unknown): boolean {
  return (
    isRecord(value) &&
    ["trustRoot", "issuerKey", "key"].every((name) => typeof value[name] === "string")
  );
}

function isVolumeDrivers(value: unknown): boolean {
  return (
    Array.isArray(value) &&
    value.every(
      (item) =>
        isRecord(item) &&
        typeof item["name"] === "string" &&
        ["undefined", "string"].includes(typeof item["problem"]),
    )
  );
}

function isDevices(value: unknown): boolean {
  return (
    Array.isArray(value) &&
    value.length <= nodeDevicesMax &&
    value.every(
      (item) =>
        isRecord(item) &&
        Array.isArray(item["aliases"]) &&
        [item["kind"], item["name"], ...item["aliases"]].every((name) => typeof name === "string"),
    )
  );
}

function isConditions(value: unknown): boolean {
  return (
    Array.isArray(value) &&
    value.length <= conditionsMax &&
    value.every(
      (item) =>
        isRecord(item) &&
        typeof item["kind"] === "string" &&
        /^[a-z-]{1,32}$/.test(item["kind"]) &&
        conditionEffects.includes(item["effect"] as ConditionEffect) &&
        typeof item["message"] === "string" &&
        [item["cause"], item["filledBy"]].every((text) => typeof (text ?? "") === "string"),
    )
  );
}

function isResources(value: unknown): boolean {
  return (
    Array.isArray(value) &&
    value.every(
      (item) =>
        isRecord(item) &&
        typeof item["kind"] === "string" &&
        (item["name"] === null ? isNumber(item["value"]) : typeof item["name"] === "string"),
    )
  );
}

function isSameStatus(a: TaskStatus, b: TaskStatus): boolean {
  return (
    a.state === b.state &&
    a.message === b.message &&
    a.error === b.error &&
    a.exitCode === b.exitCode &&
    a.containerId === b.containerId &&
    a.pid === b.pid &&
    a.isUnready === b.isUnready &&
    a.warning === b.warning &&
    a.newVolumes?.join() === b.newVolumes?.join() &&
    JSON.stringify(a.ports ?? []) === JSON.stringify(b.ports ?? [])
  );
}

function isPort(value: unknown): value is PublishedPort {
  return (
    isRecord(value) &&
    isShortText(value["name"]) &&
    isShortText(value["protocol"]) &&
    isShortText(value["mode"]) &&
    isNumber(value["target"]) &&
    isNumber(value["published"])
  );
}

/** Returns whether the value is a string that is no longer than an ID. */
function isShortText(value: unknown): value is string {
  return typeof value === "string" && value.length <= idLengthMax;
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function isNumber(value: unknown): value is number {
  return typeof value === "number" && Number.isFinite(value);
}

/** Programs run the actions of a diagnosis unread, so a node must not supply any. */
function withoutActions(status: TaskStatus): TaskStatus {
  if (status.reason?.actions === undefined) return status;
  const { actions: _, ...reason } = status.reason;
  return { ...status, reason };
}
