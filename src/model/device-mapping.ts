/** Parses the values of `docker run --device`. */
import type { DeviceMapping, DeviceRequest } from "./host-config.ts";

/** Returns true for a Container Device Interface (CDI) name, such as `nvidia.com/gpu=0`. */
export function isCdiName(text: string): boolean {
  return /^[a-zA-Z][\w.-]*\/[a-zA-Z][\w-]*=[\w.:-]+$/.test(text);
}

export function toCdiRequest(deviceIds: readonly string[]): DeviceRequest {
  return { driver: "cdi", count: 0, deviceIds, capabilities: [], options: {} };
}

/** Parses `HOST[:CONTAINER][:PERMISSIONS]`. Returns null if the text is invalid. */
export function parseDeviceMapping(text: string): DeviceMapping | null {
  const [pathOnHost = "", second = "", third = "", ...extra] = text.split(":");
  const omitsContainerPath = /^[rwm]{1,3}$/.test(second) && third === "";
  const pathInContainer = omitsContainerPath || second === "" ? pathOnHost : second;
  const permissions = (omitsContainerPath ? second : third) || "rwm";
  const isValid =
    extra.length === 0 &&
    [pathOnHost, pathInContainer].every((path) => path.startsWith("/")) &&
    /^[rwm]{1,3}$/.test(permissions);
  return isValid ? { pathOnHost, pathInContainer, permissions } : null;
}
