/** Finds the CDI devices that this node offers to tasks, and keeps each one to a single task. */
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import { nodeDevicesMax } from "../../model/device-reservations.ts";
import type { NodeDevice } from "../../model/resources.ts";
import { parseCdiDevices } from "../oci/cdi.ts";
import { listPhysicalDevices } from "../oci/cdi-inventory.ts";
import type { HostFacts } from "./records.ts";

/** The maximum length of the devices as JSON. They are a part of the node's description. */
const devicesLengthMax = 24_000;

export interface DeviceInventory {
  /** The qualified names in all specifications. */
  readonly names: readonly string[];
  /** The devices that tasks can reserve. */
  readonly devices: readonly NodeDevice[];
  /** The warnings for `docker info`. */
  readonly warnings: readonly string[];
}

/** A device whose device node is missing is left out, because a specification can outlive its device. */
export async function readDeviceInventory(
  host: Pick<HostFacts, "deviceFiles" | "exists">,
): Promise<DeviceInventory> {
  const { devices: entries, problems } = parseCdiDevices(await host.deviceFiles());
  const warnings = problems.map((problem) => `WARNING: ${problem}; its devices cannot be used`);
  const devices: NodeDevice[] = [];
  let length = 0;
  for (const { paths, ...device } of listPhysicalDevices(entries.values())) {
    const name = `${device.kind}=${device.name}`;
    length += JSON.stringify(device).length;
    if (devices.length === nodeDevicesMax || length > devicesLengthMax) {
      warnings.push(
        `WARNING: The node has too many CDI devices. Tasks cannot reserve ${name} and those after it.`,
      );
      break;
    }
    const found = await Promise.all(paths.map((path) => host.exists(path).catch(() => false)));
    const missing = paths.find((_path, index) => !found[index]);
    if (missing === undefined) devices.push(device);
    else
      warnings.push(
        `WARNING: Tasks cannot reserve the CDI device ${name}: ${missing} does not exist.`,
      );
  }
  return { names: [...entries.keys()], devices, warnings };
}

/**
 * Throws "unavailable" while another container has one of the reserved devices. The managers release
 * the devices of a task that they have given up, although its container may still be stopping.
 */
export function requireFreeDevices(container: Container, others: readonly Container[]): void {
  for (const device of container.reservedDevices ?? []) {
    const holder = others.find(
      ({ id, state, reservedDevices }) =>
        id !== container.id &&
        (state === "created" || state === "running") &&
        reservedDevices?.includes(device),
    );
    if (holder === undefined) continue;
    throw failure("unavailable", `waiting for another task's container to release ${device}`);
  }
}
