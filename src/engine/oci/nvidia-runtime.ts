/**
 * Emulates the `nvidia` runtime from daemon.json. Shoal does not execute that runtime, but gives
 * containers the same GPUs.
 */
import { failure } from "../../lib/errors.ts";
import type { DeviceRequest } from "../../model/host-config.ts";
import type { ContainerDefaults } from "../containers/defaults.ts";

export const nvidiaRuntime = "nvidia";

/**
 * Throws dockerd's error if a container requests the runtime but the daemon is not configured with
 * it.
 */
export function checkRuntime(runtime: string, defaults?: ContainerDefaults): void {
  if (runtime === nvidiaRuntime && defaults?.nvidiaRuntime === undefined) {
    throw failure("invalid", `unknown or invalid runtime name: ${runtime}`);
  }
}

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
