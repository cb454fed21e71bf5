/** Converts `runtime`, `storage_opt`, `userns_mode`, `gpus` and `deploy.resources.reservations.devices` to service labels. */
import {
  allDevices,
  anyGpu,
  deviceReservations,
  gpuCapabilities,
  gpuKinds,
} from "../../../model/device-reservations.ts";
import { type LabelDefinition, labelText, shoalLabels } from "../../../model/labels.ts";
import type { YamlNode } from "./yaml-node.ts";

/** Throws `invalid` for a request that no label can express, or that contradicts a label. */
export function runtimeLabels(service: YamlNode): Record<string, string> {
  const labels = service.child("deploy").child("labels");
  const toLabel = (definition: LabelDefinition, text: string) => {
    const explicit = labelText(definition, labels.map());
    if (text === "" || explicit === text) return {};
    if (explicit === undefined) return { [definition.key]: text };
    throw labels.invalid(
      `: ${definition.key}=${explicit} contradicts the service's other keys, which mean ${text}; remove the label`,
    );
  };
  return {
    ...toLabel(shoalLabels.runtime, service.child("runtime").text()),
    ...toLabel(shoalLabels.storageSize, service.child("storage_opt").child("size").text()),
    ...toLabel(
      shoalLabels.userNamespace,
      service.child("userns_mode").text() === "host" ? "off" : "",
    ),
    ...toLabel(shoalLabels.reserveDevices, listReservations(service).join(",")),
  };
}

function listReservations(service: YamlNode): readonly string[] {
  const gpus = service.child("gpus");
  const devices = service.child("deploy").child("resources").child("reservations").child("devices");
  return [
    ...(typeof gpus.value === "string"
      ? [`${anyGpu}=${allDevices}`]
      : gpus.list().flatMap((request) => convertRequest(request, ["gpu"]))),
    ...devices.list().flatMap((request) => convertRequest(request, [])),
  ];
}

function convertRequest(request: YamlNode, implied: readonly string[]): readonly string[] {
  const [count, ids] = [request.child("count"), request.child("device_ids").stringList()];
  if (count.isSet && ids.length > 0) {
    throw request.invalid(': "count" and "device_ids" cannot be used together');
  }
  if (Object.keys(request.child("options").map()).length > 0) {
    throw request.invalid(": options are not supported, because CDI devices have none");
  }
  const entries = listEntries(request, implied, ids);
  const invalidEntry = entries.find((entry) => deviceReservations.parse(entry)?.length !== 1);
  if (invalidEntry === undefined) return entries;
  throw request.invalid(
    ids.length === 0
      ? `: count must be a positive number or "all", not ${count.text()}`
      : `: ${JSON.stringify(ids[entries.indexOf(invalidEntry)])} is not a device ID, such as "0" with the driver nvidia or "nvidia.com/gpu=0" with the driver cdi`,
  );
}

function listEntries(request: YamlNode, implied: readonly string[], ids: readonly string[]) {
  const driver = request.child("driver").text();
  if (driver === "cdi" && ids.length > 0) return ids;
  const kind = ["", "cdi"].includes(driver) ? anyGpu : gpuKinds.get(driver);
  if (kind === undefined) {
    throw request.invalid(`: the driver ${driver} is not supported; use nvidia, amd or cdi`);
  }
  const capabilities = [...implied, ...request.child("capabilities").stringList()];
  const unknown = capabilities.find((capability) => !gpuCapabilities.has(capability));
  if (unknown !== undefined || (capabilities.length === 0 && kind === anyGpu)) {
    const problem =
      unknown === undefined
        ? "capabilities is empty"
        : `the capability ${unknown} is not supported`;
    throw request.invalid(
      `: ${problem}; use [gpu], or name the device with driver: cdi and device_ids`,
    );
  }
  if (ids.length > 0) return ids.map((id) => `${kind}=${id}`);
  // As in Docker Compose, a request without a count is for all devices.
  const count = request.child("count").text() || allDevices;
  if (count === "0") return [];
  return [[allDevices, "-1"].includes(count) ? `${kind}=${allDevices}` : `${kind}:${count}`];
}
