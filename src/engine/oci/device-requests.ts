/**
 * Resolves device requests, which come from `--gpus` and from CDI device names (moby
 * daemon/devices.go, daemon/cdi.go).
 */
import { failure } from "../../lib/errors.ts";
import { allDevices, gpuCapabilities, gpuKinds } from "../../model/device-reservations.ts";
import type { DeviceRequest } from "../../model/host-config.ts";
import type { HostDevice } from "../containers/records.ts";
import {
  type CdiDevices,
  type CdiEdits,
  type DeviceFile,
  mergeEdits,
  parseCdiDevices,
} from "./cdi.ts";
import { listPhysicalDevices } from "./cdi-inventory.ts";

const gpuPath = /^\/dev\/nvidia(\d+)$/;
const gpuControlPath = /^\/dev\/nvidia(ctl|-uvm|-uvm-tools|-modeset)$/;

/**
 * Returns the changes to the container's configuration for the requests. Throws "invalid" with
 * Docker's wording if the host lacks a requested device.
 */
export function resolveDeviceRequests(
  requests: readonly DeviceRequest[],
  files: readonly DeviceFile[],
  hostDevices: readonly HostDevice[],
): CdiEdits {
  const cdiDevices = parseCdiDevices(files);
  return mergeEdits(
    requests.map((request) => {
      if (request.driver === "cdi" && Object.keys(request.options).length > 0) {
        throw failure("invalid", "unexpected options in CDI device request");
      }
      if (request.driver === "cdi" && request.count === 0) {
        return resolveCdiNames(request.deviceIds, cdiDevices);
      }
      const edits = isGpuRequest(request) ? resolveGpus(request, cdiDevices, hostDevices) : null;
      if (edits !== null) return edits;
      const capabilitiesText = request.capabilities
        .map((capabilitySet) => `[${capabilitySet.join(" ")}]`)
        .join(" ");
      throw missingDevice(
        `could not select device driver ${JSON.stringify(request.driver)} with capabilities: [${capabilitiesText}]`,
        cdiDevices,
      );
    }),
  );
}

function isGpuRequest({ driver, capabilities }: DeviceRequest): boolean {
  if (driver !== "" && driver !== "cdi") return gpuKinds.has(driver);
  return capabilities.some((capabilitySet) =>
    capabilitySet.every((capability) => gpuCapabilities.has(capability)),
  );
}

function resolveCdiNames(names: readonly string[], cdiDevices: CdiDevices): CdiEdits {
  const { devices } = cdiDevices;
  const missing = names.filter((name) => !devices.has(name));
  if (missing.length > 0) {
    const message = `CDI device injection failed: unresolvable CDI devices ${missing.join(", ")}`;
    throw missingDevice(message, cdiDevices);
  }
  return mergeEdits(names.flatMap((name) => devices.get(name)?.edits ?? []));
}

/** The error also names the invalid specs, which may be the ones that describe the device. */
function missingDevice(message: string, { problems }: CdiDevices): Error {
  return failure("invalid", [message, ...problems].join("; "));
}

/** Returns the edits for the requested GPUs, or null if the host has no GPUs. */
function resolveGpus(
  request: DeviceRequest,
  cdiDevices: CdiDevices,
  hostDevices: readonly HostDevice[],
): CdiEdits | null {
  if (request.count !== 0 && request.deviceIds.length > 0) {
    throw failure("invalid", "cannot set both Count and DeviceIDs on device request");
  }
  const acceptsDriver = (driver: string) => ["", "cdi", driver].includes(request.driver);
  for (const [driver, kind] of gpuKinds) {
    const entries = [...cdiDevices.devices.values()].filter((entry) => entry.kind === kind);
    if (entries.length === 0 || !acceptsDriver(driver)) continue;
    const hasAll = request.count < 0 && entries.some(({ name }) => name === allDevices);
    const ids = listPhysicalDevices(entries).map(({ name }) => name);
    const selectedIds = hasAll ? [allDevices] : selectDeviceIds(request, ids);
    return resolveCdiNames(
      selectedIds.map((id) => `${kind}=${id}`),
      cdiDevices,
    );
  }
  if (!["", "nvidia"].includes(request.driver)) return null;
  const ids = hostDevices.flatMap(({ path }) => gpuPath.exec(path)?.[1] ?? []);
  if (ids.length === 0) return null;
  const chosen = selectDeviceIds(request, ids);
  const paths = [
    ...chosen.map((id) => `/dev/nvidia${id}`),
    ...hostDevices.map(({ path }) => path).filter((path) => gpuControlPath.test(path)),
  ];
  return {
    env: [`NVIDIA_VISIBLE_DEVICES=${request.count < 0 ? "all" : chosen.join(",")}`],
    nodes: paths.map((path) => ({ path, hostPath: "", permissions: "" })),
    mounts: [],
    hooks: [],
    groups: [],
  };
}

/**
 * Returns the requested device IDs, or else the first `count` devices. A negative count selects all
 * devices.
 */
function selectDeviceIds(
  { count, deviceIds }: DeviceRequest,
  ids: readonly string[],
): readonly string[] {
  if (deviceIds.length > 0) return deviceIds;
  if (count > ids.length) {
    throw failure(
      "invalid",
      `the container requests ${count} GPUs, but the host has ${ids.length}`,
    );
  }
  return count < 0 ? ids : ids.slice(0, count);
}
