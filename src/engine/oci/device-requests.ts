/** Devices that a container asks for by what they are: `--gpus`, and names of described devices (moby daemon/devices.go, daemon/cdi.go). */
import { failure } from "../../lib/errors.ts";
import type { DeviceRequest } from "../../model/host-config.ts";
import type { HostDevice } from "../containers/records.ts";
import { type CdiEdits, type DeviceFile, describedDevices, joined } from "./cdi.ts";

/** Kinds of described devices that are GPUs. */
const gpuKinds = ["nvidia.com/gpu", "amd.com/gpu"];
/** Capabilities that the driver of GPUs answers to. */
const gpuCapabilities = new Set([
  ...["gpu", "nvidia", "compute", "compat32", "graphics", "utility", "video", "display"],
]);
const gpuPath = /^\/dev\/nvidia(\d+)$/;
const gpuControls = /^\/dev\/nvidia(ctl|-uvm|-uvm-tools|-modeset)$/;

/** Answers the changes of the container's configuration. Throws invalid, in docker's words, for what this machine does not have. */
export function requestedDevices(
  requests: readonly DeviceRequest[],
  files: readonly DeviceFile[],
  machine: readonly HostDevice[],
): CdiEdits {
  const described = describedDevices(files);
  return joined(
    requests.map((request) => {
      if (request.driver === "cdi") return named(request.deviceIds, described);
      const edits = answersGpus(request) ? gpus(request, described, machine) : null;
      if (edits !== null) return edits;
      const wanted = request.capabilities.map((all) => `[${all.join(" ")}]`).join(" ");
      throw failure(
        "invalid",
        `could not select device driver ${JSON.stringify(request.driver)} with capabilities: [${wanted}]`,
      );
    }),
  );
}

function answersGpus({ driver, capabilities }: DeviceRequest): boolean {
  if (driver !== "") return driver === "nvidia";
  return capabilities.some((all) => all.every((one) => gpuCapabilities.has(one)));
}

function named(names: readonly string[], described: ReadonlyMap<string, CdiEdits>): CdiEdits {
  const missing = names.filter((name) => !described.has(name));
  if (missing.length > 0) {
    throw failure(
      "invalid",
      `CDI device injection failed: unresolvable CDI devices ${missing.join(", ")}`,
    );
  }
  return joined(names.flatMap((name) => described.get(name) ?? []));
}

/** Null: this machine has none. */
function gpus(
  request: DeviceRequest,
  described: ReadonlyMap<string, CdiEdits>,
  machine: readonly HostDevice[],
): CdiEdits | null {
  if (request.count !== 0 && request.deviceIds.length > 0) {
    throw failure("invalid", "cannot set both Count and DeviceIDs on device request");
  }
  for (const kind of gpuKinds) {
    const ids = [...described.keys()]
      .filter((name) => name.startsWith(`${kind}=`))
      .map((name) => name.slice(kind.length + 1));
    if (ids.length === 0) continue;
    const whole = request.count < 0 && ids.includes("all") ? ["all"] : null;
    const chosen =
      whole ??
      chosenOf(
        request,
        ids.filter((id) => id !== "all"),
      );
    return named(
      chosen.map((id) => `${kind}=${id}`),
      described,
    );
  }
  const ids = machine.flatMap(({ path }) => gpuPath.exec(path)?.[1] ?? []);
  if (ids.length === 0) return null;
  const chosen = chosenOf(request, ids);
  const paths = [
    ...chosen.map((id) => `/dev/nvidia${id}`),
    ...machine.map(({ path }) => path).filter((path) => gpuControls.test(path)),
  ];
  return {
    env: [`NVIDIA_VISIBLE_DEVICES=${request.count < 0 ? "all" : chosen.join(",")}`],
    nodes: paths.map((path) => ({ path, hostPath: "", permissions: "" })),
    mounts: [],
    hooks: [],
    groups: [],
  };
}

/** The first ones, or those that are named; less than 0 is all. */
function chosenOf({ count, deviceIds }: DeviceRequest, ids: readonly string[]): readonly string[] {
  if (deviceIds.length > 0) return deviceIds;
  return count < 0 ? ids : ids.slice(0, count);
}
