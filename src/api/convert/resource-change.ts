/** The body of `docker update`: zero and empty are unset, as in docker. */
import type { ResourceChange } from "../container-backend.ts";
import { GoJsonReader } from "./go-json-reader.ts";
import { readContainerRestart } from "./host-config.ts";
import { type Machine, readResources } from "./host-resources.ts";

/** Throws what `docker create` says of the same limits. */
export function readResourceChange(
  body: unknown,
  machine: Machine,
): { readonly change: ResourceChange; readonly warnings: readonly string[] } {
  const fields = GoJsonReader.root(body, "container update", "UpdateConfig");
  const hasPolicy = (fields.object("RestartPolicy")?.text("Name") ?? "") !== "";
  const { limits, resources, warnings } = readResources(fields, machine, true);
  const change: ResourceChange = {
    memoryBytes: limits.memoryBytes || null,
    memoryReservationBytes: resources.memoryReservationBytes || null,
    memorySwapBytes: resources.memorySwapBytes || null,
    nanoCpus: limits.nanoCpus || null,
    cpuShares: resources.cpuShares || null,
    cpuQuota: resources.cpuQuota || null,
    cpuPeriod: resources.cpuPeriod || null,
    cpus: resources.cpusetCpus || null,
    // Here -1 takes the limit away, which is no limit to create with.
    pids: fields.number("PidsLimit") || null,
    memoryNodes: resources.cpusetMems || null,
    cpuRealtimePeriod: resources.cpuRealtimePeriod || null,
    cpuRealtimeRuntime: resources.cpuRealtimeRuntime || null,
    blockWeight: resources.blockWeight || null,
    restart: hasPolicy ? readContainerRestart(fields) : null,
  };
  fields.done();
  return { change, warnings };
}
