/**
 * Reservations of Container Device Interface (CDI) devices, such as GPUs. Nodes report the devices in
 * their CDI specifications, and the scheduler gives each one to at most one task.
 */
import type { LabelParser } from "./label-parsers.ts";
import type { GenericResource, NodeDevice } from "./resources.ts";

/** `kind` is a CDI kind or `anyGpu`. */
export type DeviceReservation =
  | { readonly kind: string; readonly name: string }
  | { readonly kind: string; readonly count: number };

/** The kind that stands for the node's GPUs, whatever their vendor. */
export const anyGpu = "gpu";
/** The name that selects every device of a kind. */
export const allDevices = "all";
/** The CDI kind of the GPUs of each of Docker's device drivers, in order of preference. */
export const gpuKinds: ReadonlyMap<string, string> = new Map([
  ["nvidia", "nvidia.com/gpu"],
  ["amd", "amd.com/gpu"],
]);
/** The capabilities that a request for a GPU may name. A CDI device provides all of them. */
export const gpuCapabilities: ReadonlySet<string> = new Set([
  ...["gpu", "nvidia", "compute", "compat32", "graphics", "utility", "video", "display"],
]);
/** @limit Containers: Reservable devices of a node. Also the entries of a reservation. */
export const nodeDevicesMax = 128;

/** A task's devices are stored with its generic resources, under this kind. */
const resourceKind = "cdi";
const entryPattern = /^(gpu|[a-zA-Z][\w.-]*\/[a-zA-Z][\w.-]*)(?:=([\w.:-]+)|:([1-9]\d{0,3}))$/;

export const deviceReservations: LabelParser<readonly DeviceReservation[]> = {
  expected:
    "a comma-separated list of KIND:COUNT, KIND=NAME or KIND=all, where KIND is gpu or a CDI kind such as nvidia.com/gpu",
  parse(text) {
    const entries = text.split(",", nodeDevicesMax + 1);
    const reservations = entries.flatMap((entry): DeviceReservation[] => {
      const [, kind, name, count] = entryPattern.exec(entry.trim()) ?? [];
      if (kind === undefined) return [];
      return [name === undefined ? { kind, count: Number(count) } : { kind, name }];
    });
    const isValid = reservations.length === entries.length && entries.length <= nodeDevicesMax;
    return isValid ? reservations : undefined;
  },
};

export function toResource({ kind, name }: NodeDevice): GenericResource {
  return { kind: resourceKind, value: null, name: `${kind}=${name}` };
}

/** The name of a generic resource from the daemon's settings cannot contain `=`. */
export function isDeviceResource({ kind, name }: GenericResource): boolean {
  return kind === resourceKind && name?.includes("=") === true;
}

/** Returns the qualified CDI names of the devices among a task's resources. */
export function listAssignedDevices(resources: readonly GenericResource[]): readonly string[] {
  return resources.filter(isDeviceResource).flatMap(({ name }) => name ?? []);
}

/** A device stays taken if its specification is rewritten and the assigned name becomes an alias. */
export function findFreeDevices(
  devices: readonly NodeDevice[],
  assigned: readonly GenericResource[],
): readonly NodeDevice[] {
  if (devices.length === 0) return devices;
  const taken = new Set(listAssignedDevices(assigned));
  return devices.filter(
    ({ kind, name, aliases }) =>
      ![name, allDevices, ...aliases].some((candidate) => taken.has(`${kind}=${candidate}`)),
  );
}

/**
 * Selects devices for the reservations, or explains why the node cannot satisfy them. `free` holds
 * elements of `devices`.
 */
export function claimDevices(
  reservations: readonly DeviceReservation[],
  devices: readonly NodeDevice[],
  free: readonly NodeDevice[],
): { readonly claimed: readonly NodeDevice[]; readonly problem: string | null } {
  const claimed = new Set<NodeDevice>();
  const refuse = (problem: string) => ({ claimed: [], problem });
  // A count must not take a device that another entry can only satisfy with that one.
  const rank = (entry: DeviceReservation) => ("name" in entry ? 0 : entry.kind === anyGpu ? 2 : 1);
  for (const reservation of reservations.toSorted((a, b) => rank(a) - rank(b))) {
    const { kind } = reservation;
    const ofKind = selectKind(devices, kind);
    if (ofKind.length === 0) {
      return refuse(`it reserves ${kind}, and the node's CDI specifications have no such device`);
    }
    if ("count" in reservation) {
      const { count } = reservation;
      const available = ofKind.filter((device) => free.includes(device) && !claimed.has(device));
      if (available.length < count) {
        return refuse(
          `it reserves ${count} ${kind}, ${available.length} of ${ofKind.length} are free`,
        );
      }
      for (const device of available.slice(0, count)) claimed.add(device);
      continue;
    }
    const { name } = reservation;
    const named = ofKind.filter((one) => [allDevices, one.name, ...one.aliases].includes(name));
    if (named.length === 0)
      return refuse(`it reserves ${kind}=${name}, which the node does not have`);
    if (!named.every((device) => free.includes(device))) {
      return refuse(`it reserves ${kind}=${name}, which another task is using`);
    }
    for (const device of named) claimed.add(device);
  }
  return { claimed: [...claimed], problem: null };
}

function selectKind(devices: readonly NodeDevice[], requested: string): readonly NodeDevice[] {
  const kinds = requested === anyGpu ? [...gpuKinds.values()] : [requested];
  const found = kinds.find((kind) => devices.some((device) => device.kind === kind));
  return devices.filter(({ kind }) => kind === found);
}
