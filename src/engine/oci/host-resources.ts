/** Parts of the host that a container takes, looked up before its configuration is made. */
import { errorMessage, failure } from "../../lib/errors.ts";
import type { HostConfig } from "../../model/host-config.ts";
import type { Mount } from "../../model/task.ts";
import type { HostDevice, HostFacts } from "../containers/records.ts";
import type { CdiEdits } from "./cdi.ts";
import { requestedDevices } from "./device-requests.ts";
import { checkPropagation } from "./mount-propagation.ts";

export interface HostParts {
  /** By the path that was asked for: one device, or those below a directory. */
  readonly devices: ReadonlyMap<string, readonly HostDevice[]>;
  /** Parts of the devices that it asks for by what they are; null: it asks for none. */
  readonly requested: CdiEdits | null;
}

/** Where every device of the machine is. */
export const deviceDirectory = "/dev";

/** Finds what the options name. Throws invalid in docker's words for what is not there. */
export async function findHostParts(
  host: HostConfig,
  mounts: readonly Mount[],
  facts: Pick<HostFacts, "devices" | "deviceFiles" | "mountInfo" | "realPath">,
): Promise<HostParts> {
  const devices = new Map<string, readonly HostDevice[]>();
  const look = async (path: string, doing: string) => {
    if (devices.has(path)) return;
    const found = await facts.devices(path).catch((error: unknown) => {
      throw failure("invalid", `${doing}: ${reasonOf(error)}`, error);
    });
    if (found.length === 0) throw failure("invalid", `${doing}: not a device node`);
    devices.set(path, found);
  };
  if (host.privileged) devices.set(deviceDirectory, await facts.devices(deviceDirectory));
  for (const { pathOnHost } of host.devices) {
    await look(
      pathOnHost,
      `error gathering device information while adding custom device ${JSON.stringify(pathOnHost)}`,
    );
  }
  for (const path of limitedDevicesOf(host)) await look(path, `stat ${path}`);
  const requested = await findRequested(host, facts);
  for (const { path, hostPath } of requested?.nodes ?? []) {
    await look(hostPath || path, "CDI device injection failed");
  }
  for (const { source, propagation } of mounts) {
    if (source === null || !/shared|slave/.test(propagation ?? "")) continue;
    checkPropagation(source, await facts.realPath(source), propagation, await facts.mountInfo());
  }
  return { devices, requested };
}

async function findRequested(
  { deviceRequests }: HostConfig,
  facts: Pick<HostFacts, "devices" | "deviceFiles">,
): Promise<CdiEdits | null> {
  if (deviceRequests.length === 0) return null;
  const machine = await facts.devices(deviceDirectory);
  return requestedDevices(deviceRequests, await facts.deviceFiles(), machine);
}

function limitedDevicesOf({ resources }: HostConfig): readonly string[] {
  return [
    resources.blockWeightDevices,
    resources.blockReadBytes,
    resources.blockWriteBytes,
    resources.blockReadOperations,
    resources.blockWriteOperations,
  ].flatMap((limits) => limits.map(({ path }) => path));
}

/** The system's words for an error: `no such file or directory`. */
function reasonOf(error: unknown): string {
  const text = errorMessage(error);
  return /^[A-Z0-9]+: ([^,]+),/.exec(text)?.[1] ?? text;
}
