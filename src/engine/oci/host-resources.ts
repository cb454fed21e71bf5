/** Looks up the host resources that a container uses, before its OCI configuration is generated. */
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { HostConfig } from "../../model/host-config.ts";
import type { Mount } from "../../model/task.ts";
import type { HostDevice, HostFacts } from "../containers/records.ts";
import type { CdiEdits } from "./cdi.ts";
import { resolveDeviceRequests } from "./device-requests.ts";
import { checkPropagation } from "./mount-propagation.ts";

export interface ResolvedDevices {
  /** The devices for each requested path: a single device, or all devices below a directory. */
  readonly devices: ReadonlyMap<string, readonly HostDevice[]>;
  /**
   * The edits that result from the container's device requests. Null if it has no device requests.
   */
  readonly cdiEdits: CdiEdits | null;
}

/** The directory that contains all of the host's devices. */
export const deviceDirectory = "/dev";

/**
 * Looks up the devices that the host config refers to, and validates mount propagation. Throws
 * "invalid" with Docker's wording on failure.
 */
export async function resolveHostDevices(
  hostConfig: HostConfig,
  mounts: readonly Mount[],
  facts: Pick<HostFacts, "devices" | "deviceFiles" | "mountInfo" | "realPath">,
): Promise<ResolvedDevices> {
  const devices = new Map<string, readonly HostDevice[]>();
  const lookUpDevice = async (path: string, errorPrefix: string) => {
    if (devices.has(path)) return;
    const found = await facts.devices(path).catch((error: unknown) => {
      if (error instanceof ShoalError) throw error;
      throw failure("invalid", `${errorPrefix}: ${systemErrorText(error)}`, error);
    });
    if (found.length === 0) throw failure("invalid", `${errorPrefix}: not a device node`);
    devices.set(path, found);
  };
  if (hostConfig.privileged) devices.set(deviceDirectory, await facts.devices(deviceDirectory));
  for (const { pathOnHost } of hostConfig.devices) {
    await lookUpDevice(
      pathOnHost,
      `error gathering device information while adding custom device ${JSON.stringify(pathOnHost)}`,
    );
  }
  for (const path of throttledDevicePaths(hostConfig)) await lookUpDevice(path, `stat ${path}`);
  const cdiEdits = await findRequestedDevices(hostConfig, facts);
  for (const { path, hostPath } of cdiEdits?.nodes ?? []) {
    await lookUpDevice(hostPath || path, `CDI device injection failed: ${hostPath || path}`);
  }
  for (const { source, propagation } of mounts) {
    if (source === null || !/shared|slave/.test(propagation ?? "")) continue;
    checkPropagation(source, await facts.realPath(source), propagation, await facts.mountInfo());
  }
  return { devices, cdiEdits };
}

async function findRequestedDevices(
  { deviceRequests }: HostConfig,
  facts: Pick<HostFacts, "devices" | "deviceFiles">,
): Promise<CdiEdits | null> {
  if (deviceRequests.length === 0) return null;
  const hostDevices = await facts.devices(deviceDirectory);
  return resolveDeviceRequests(deviceRequests, await facts.deviceFiles(), hostDevices);
}

function throttledDevicePaths({ resources }: HostConfig): readonly string[] {
  return [
    resources.blockWeightDevices,
    resources.blockReadBytes,
    resources.blockWriteBytes,
    resources.blockReadOperations,
    resources.blockWriteOperations,
  ].flatMap((limits) => limits.map(({ path }) => path));
}

/** Extracts the description from a system error, such as `no such file or directory`. */
function systemErrorText(error: unknown): string {
  const text = errorMessage(error);
  return /^[A-Z0-9]+: ([^,]+),/.exec(text)?.[1] ?? text;
}
