/** Devices of a service's tasks, from a label of the service: docker's command has no flag for them. */

import { failure } from "../lib/errors.ts";
import type { HostConfig } from "./host-config.ts";
import { labelText, shoalLabels } from "./labels.ts";
import type { Labels } from "./stored.ts";

/** The name of a described device, such as `nvidia.com/gpu=0` (Container Device Interface). */
const describedName = /^[a-zA-Z][\w.-]*\/[a-zA-Z][\w-]*=[\w.:-]+$/;

export type TaskDevices = Pick<HostConfig, "devices" | "deviceRequests">;

/** Reads what `docker run --device` takes, with commas between. Null: none. Throws ShoalError("invalid"). */
export function taskDevicesOf(labels: Labels): TaskDevices | null {
  const text = labelText(shoalLabels.devices, labels);
  if (text === undefined) return null;
  const names = text.split(",").map((name) => name.trim());
  const deviceIds = names.filter((name) => describedName.test(name));
  const request = { driver: "cdi", count: 0, deviceIds, capabilities: [], options: {} };
  return {
    devices: names.filter((name) => !describedName.test(name)).map(mappingOf),
    deviceRequests: deviceIds.length === 0 ? [] : [request],
  };
}

/** `HOST[:CONTAINER][:PERMISSIONS]` */
function mappingOf(text: string): TaskDevices["devices"][number] {
  const [pathOnHost = "", second = "", third = "", ...more] = text.split(":");
  const isShort = /^[rwm]{1,3}$/.test(second) && third === "";
  const pathInContainer = isShort || second === "" ? pathOnHost : second;
  const permissions = (isShort ? second : third) || "rwm";
  const isValid =
    more.length === 0 &&
    [pathOnHost, pathInContainer].every((path) => path.startsWith("/")) &&
    /^[rwm]{1,3}$/.test(permissions);
  if (isValid) return { pathOnHost, pathInContainer, permissions };
  throw failure(
    "invalid",
    `invalid label ${shoalLabels.devices.key}: ${JSON.stringify(text)} is no device; write /dev/NAME, /dev/NAME:/dev/OTHER:rwm or vendor.com/class=name, with commas between`,
  );
}
