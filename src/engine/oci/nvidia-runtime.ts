/**
 * Emulates the `nvidia` runtime from daemon.json. Shoal does not execute that runtime, but gives
 * containers the same GPUs.
 */

import type { DeviceRequest } from "../../model/host-config.ts";
import { nvidiaRuntime } from "../../model/runtimes.ts";
import type { ContainerDefaults } from "../containers/defaults.ts";

/** Returns the request for the GPUs in NVIDIA_VISIBLE_DEVICES, or null if the runtime would add none. */
export function nvidiaDeviceRequest(
  runtime: string,
  env: readonly string[],
  defaults?: ContainerDefaults,
): DeviceRequest | null {
  const isUsed = runtime === "" ? defaults?.nvidiaRuntime === "default" : runtime === nvidiaRuntime;
  const prefix = "NVIDIA_VISIBLE_DEVICES=";
  const visibleDevices =
    env.findLast((entry) => entry.startsWith(prefix))?.slice(prefix.length) ?? "";
  if (!isUsed || ["", "void", "none"].includes(visibleDevices)) return null;
  const selection =
    visibleDevices === "all"
      ? { count: -1, deviceIds: [] }
      : { count: 0, deviceIds: visibleDevices.split(",") };
  return { driver: nvidiaRuntime, capabilities: [["gpu"]], options: {}, ...selection };
}
