/**
 * Parses the devices of a service's tasks from a service label, because the Docker CLI has no flag
 * for them.
 */

import { failure } from "../lib/errors.ts";
import type { HostConfig } from "./host-config.ts";
import { labelText, shoalLabels } from "./labels.ts";
import type { Labels } from "./stored.ts";

/** Matches a Container Device Interface (CDI) name, such as `nvidia.com/gpu=0`. */
const cdiNamePattern = /^[a-zA-Z][\w.-]*\/[a-zA-Z][\w-]*=[\w.:-]+$/;

export type TaskDevices = Pick<HostConfig, "devices" | "deviceRequests">;

/**
 * Parses a comma-separated list of `docker run --device` values. Returns null if the label is
 * absent. Throws ShoalError("invalid") for an invalid device.
 */
export function parseTaskDevices(labels: Labels): TaskDevices | null {
  const text = labelText(shoalLabels.devices, labels);
  if (text === undefined) return null;
  const names = text.split(",").map((name) => name.trim());
  const deviceIds = names.filter((name) => cdiNamePattern.test(name));
  const request = { driver: "cdi", count: 0, deviceIds, capabilities: [], options: {} };
  return {
    devices: names.filter((name) => !cdiNamePattern.test(name)).map(parseDeviceMapping),
    deviceRequests: deviceIds.length === 0 ? [] : [request],
  };
}

/** Parses `HOST[:CONTAINER][:PERMISSIONS]`. */
function parseDeviceMapping(text: string): TaskDevices["devices"][number] {
  const [pathOnHost = "", second = "", third = "", ...extra] = text.split(":");
  const omitsContainerPath = /^[rwm]{1,3}$/.test(second) && third === "";
  const pathInContainer = omitsContainerPath || second === "" ? pathOnHost : second;
  const permissions = (omitsContainerPath ? second : third) || "rwm";
  const isValid =
    extra.length === 0 &&
    [pathOnHost, pathInContainer].every((path) => path.startsWith("/")) &&
    /^[rwm]{1,3}$/.test(permissions);
  if (isValid) return { pathOnHost, pathInContainer, permissions };
  throw failure(
    "invalid",
    `invalid label ${shoalLabels.devices.key}: ${JSON.stringify(text)} is not a valid device; expected a comma-separated list of /dev/NAME, /dev/NAME:/dev/OTHER:rwm or vendor.com/class=name`,
  );
}
