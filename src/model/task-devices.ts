/**
 * Parses the devices of a service's tasks from a service label, because the Docker CLI has no flag
 * for them.
 */

import { failure } from "../lib/errors.ts";
import { isCdiName, parseDeviceMapping, toCdiRequest } from "./device-mapping.ts";
import { allDevices, anyGpu } from "./device-reservations.ts";
import type { HostConfig } from "./host-config.ts";
import { labelText, readLabel, shoalLabels } from "./labels.ts";
import type { Labels } from "./stored.ts";

export type TaskDevices = Pick<HostConfig, "devices" | "deviceRequests">;

/**
 * Parses a comma-separated list of `docker run --device` values. Returns null if the label is
 * absent. Throws ShoalError("invalid") for an invalid device.
 */
export function parseTaskDevices(labels: Labels): TaskDevices | null {
  const text = labelText(shoalLabels.devices, labels);
  if (text === undefined) return null;
  const names = text.split(",").map((name) => name.trim());
  const deviceIds = names.filter((name) => isCdiName(name));
  return {
    devices: names.filter((name) => !isCdiName(name)).map(requireDeviceMapping),
    deviceRequests: deviceIds.length === 0 ? [] : [toCdiRequest(deviceIds)],
  };
}

/** Returns the devices that a task's labels name, together with those that the scheduler assigned to it. */
export function resolveTaskDevices(
  labels: Labels,
  assigned: readonly string[],
): TaskDevices | null {
  const shared = parseTaskDevices(labels);
  if (assigned.length === 0) return shared;
  // A name for a group of devices can have edits that its members lack.
  const named = (readLabel(shoalLabels.reserveDevices, labels) ?? []).flatMap((entry) =>
    "name" in entry && entry.kind !== anyGpu && entry.name !== allDevices
      ? `${entry.kind}=${entry.name}`
      : [],
  );
  const request = toCdiRequest([...new Set([...assigned, ...named])]);
  return {
    devices: shared?.devices ?? [],
    deviceRequests: [...(shared?.deviceRequests ?? []), request],
  };
}

function requireDeviceMapping(text: string): TaskDevices["devices"][number] {
  const mapping = parseDeviceMapping(text);
  if (mapping !== null) return mapping;
  throw failure(
    "invalid",
    `invalid label ${shoalLabels.devices.key}: ${JSON.stringify(text)} is not a valid device; expected a comma-separated list of /dev/NAME, /dev/NAME:/dev/OTHER:rwm or vendor.com/class=name`,
  );
}
