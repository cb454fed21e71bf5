/** Parses the body of `docker update`. As in Docker, zero and empty values mean unchanged. */

import type { ResourceChange } from "../../backend/containers.ts";
import { failure } from "../../lib/errors.ts";
import { GoJsonReader, isSet } from "./go-json-reader.ts";
import { readContainerRestart } from "./host-config.ts";
import { type HostCapabilities, readResources } from "./host-resources.ts";

/** The fields that can be set only when a container is created. */
const immutableFields = [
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

/**
 * Parses an update request. `current` is the container's inspected `HostConfig`. Invalid limits
 * cause the same errors as in `docker create`.
 */
export function readResourceChange(
  body: unknown,
  capabilities: HostCapabilities,
  current: object,
): { readonly change: ResourceChange; readonly warnings: readonly string[] } {
  const fields = GoJsonReader.root(body, "container update", "UpdateConfig");
  rejectImmutableChanges(fields, GoJsonReader.root(current, "container update", "HostConfig"));
  const hasPolicy = (fields.object("RestartPolicy")?.text("Name") ?? "") !== "";
  const { limits, resources, warnings } = readResources(fields, capabilities, true);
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
  fields.rejectUnknownFields();
  return { change, warnings };
}

/**
 * Rejects changes to immutable fields. Clients send inspected values back, so a field that equals
 * the current value is accepted.
 */
function rejectImmutableChanges(fields: GoJsonReader, current: GoJsonReader): void {
  const differs = (name: string) => canonical(fields.raw(name)) !== canonical(current.raw(name));
  const changed = immutableFields.filter((name) => isSet(fields.raw(name)) && differs(name));
  // A swappiness of 0 is a valid setting; -1 means unset.
  const swappiness = fields.numberOrNull("MemorySwappiness") ?? -1;
  if (swappiness !== -1 && differs("MemorySwappiness")) changed.push("MemorySwappiness");
  if (changed.length === 0) return;
  throw failure(
    "invalid",
    `container update: ${changed.join(", ")} cannot be changed on an existing container; omit the field, or create the container again`,
  );
}

/** Returns JSON that does not depend on the order or the case of keys, or on unset fields. */
function canonical(value: unknown): string {
  return JSON.stringify(value, (_key, inner: unknown) => {
    if (typeof inner !== "object" || inner === null || Array.isArray(inner)) return inner;
    const entries = Object.entries(inner).filter(([, field]) => isSet(field));
    return Object.fromEntries(entries.map(([key, field]) => [key.toLowerCase(), field]).sort());
  });
}
