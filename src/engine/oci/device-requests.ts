/**
 * Resolves device requests, which come from `--gpus` and from CDI device names (moby
 * daemon/devices.go, daemon/cdi.go).
 */
import { failure } from "../../lib/errors.ts";
import type { DeviceRequest } from "../../model/host-config.ts";
import type { HostDevice } from "../containers/records.ts";
import { type CdiEdits, type DeviceFile, mergeEdits, parseCdiDevices } from "./cdi.ts";

/** The CDI device kinds that are GPUs. */
const gpuKinds = ["nvidia.com/gpu", "amd.com/gpu"];
/** The capabilities that the GPU driver supports. */
const gpuCapabilities = new Set([
  ...["gpu", "nvidia", "compute", "compat32", "graphics", "utility", "video", "display"],
]);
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
      if (request.driver === "cdi") return resolveCdiNames(request.deviceIds, cdiDevices);
      const edits = isGpuRequest(request) ? resolveGpus(request, cdiDevices, hostDevices) : null;
      if (edits !== null) return edits;
      const capabilitiesText = request.capabilities
        .map((capabilitySet) => `[${capabilitySet.join(" ")}]`)
        .join(" ");
      throw failure(
        "invalid",
        `could not select device driver ${JSON.stringify(request.driver)} with capabilities: [${capabilitiesText}]`,
      );
    }),
  );
}

function isGpuRequest({ driver, capabilities }: DeviceRequest): boolean {
  if (driver !== "") return driver === "nvidia";
  return capabilities.some((capabilitySet) =>
    capabilitySet.every((capability) => gpuCapabilities.has(capability)),
  );
}

function resolveCdiNames(
  names: readonly string[],
  cdiDevices: ReadonlyMap<string, CdiEdits>,
): CdiEdits {
  const missing = names.filter((name) => !cdiDevices.has(name));
  if (missing.length > 0) {
    throw failure(
      "invalid",
      `CDI device injection failed: unresolvable CDI devices ${missing.join(", ")}`,
    );
  }
  return mergeEdits(names.flatMap((name) => cdiDevices.get(name) ?? []));
}

/** Returns the edits for the requested GPUs, or null if the host has no GPUs. */
function resolveGpus(
  request: DeviceRequest,
  cdiDevices: ReadonlyMap<string, CdiEdits>,
  hostDevices: readonly HostDevice[],
): CdiEdits | null {
  if (request.count !== 0 && request.deviceIds.length > 0) {
    throw failure("invalid", "cannot set both Count and DeviceIDs on device request");
  }
  for (const kind of gpuKinds) {
    const ids = [...cdiDevices.keys()]
      .filter((name) => name.startsWith(`${kind}=`))
      .map((name) => name.slice(kind.length + 1));
    if (ids.length === 0) continue;
    const allDevices = request.count < 0 && ids.includes("all") ? ["all"] : null;
    const selectedIds =
      allDevices ??
      selectDeviceIds(
        request,
        ids.filter((id) => id !== "all"),
      );
    return resolveCdiNames(
      selectedIds.map((id) => `${kind}=${id}`),
      cdiDevices,
    );
  }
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
  return count < 0 ? ids : ids.slice(0, count);
}
