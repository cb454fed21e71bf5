/** The body of `docker update`: zero and empty are unset, as in docker. */
import { failure } from "../../lib/errors.ts";
import type { ResourceChange } from "../container-backend.ts";
import { GoJsonReader } from "./go-json-reader.ts";
import { readContainerRestart } from "./host-config.ts";
import { type Machine, readResources } from "./host-resources.ts";

/** The fields of the request that only container create applies. */
const fixedFields = [
  "BlkioDeviceReadBps",
  "BlkioDeviceReadIOps",
  "BlkioDeviceWriteBps",
  "BlkioDeviceWriteIOps",
  "BlkioWeightDevice",
  "CgroupParent",
  "DeviceCgroupRules",
  "DeviceRequests",
  "Devices",
  "Init",
  "OomKillDisable",
  "Ulimits",
];

/** Throws what `docker create` says of the same limits. */
export function readResourceChange(
  body: unknown,
  machine: Machine,
): { readonly change: ResourceChange; readonly warnings: readonly string[] } {
  const fields = GoJsonReader.root(body, "container update", "UpdateConfig");
  // A swappiness of 0 is a value, and -1 is none.
  const hasSwappiness = (fields.numberOrNull("MemorySwappiness") ?? -1) !== -1;
  const fixed = hasSwappiness ? "MemorySwappiness" : fixedFields.find((name) => fields.isSet(name));
  if (fixed !== undefined) {
    throw failure(
      "invalid",
      `container update: ${fixed} cannot be changed on an existing container; omit the field, or create the container again`,
    );
  }
  const hasPolicy = (fields.object("RestartPolicy")?.text("Name") ?? "") !== "";
  const { limits, resources, warnings } = readResources(fields, machine, true);
  const pids = fields.numberOrNull("PidsLimit");
  const change: ResourceChange = {
    memoryBytes: limits.memoryBytes || null,
    memoryReservationBytes: resources.memoryReservationBytes || null,
    memorySwapBytes: resources.memorySwapBytes || null,
    nanoCpus: limits.nanoCpus || null,
    cpuShares: resources.cpuShares || null,
    cpuQuota: resources.cpuQuota || null,
    cpuPeriod: resources.cpuPeriod || null,
    cpus: resources.cpusetCpus || null,
    // Zero and any negative number remove the limit.
    pids: pids === null || pids > 0 ? pids : -1,
    memoryNodes: resources.cpusetMems || null,
    cpuRealtimePeriod: resources.cpuRealtimePeriod || null,
    cpuRealtimeRuntime: resources.cpuRealtimeRuntime || null,
    blockWeight: resources.blockWeight || null,
    restart: hasPolicy ? readContainerRestart(fields) : null,
  };
  fields.done();
  return { change, warnings };
}
