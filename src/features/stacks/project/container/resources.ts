/** Merges the limits that a Compose service has as keys of its own with `deploy.resources`. */
import type { TaskTemplateJson } from "../../../../specs/engine-types.ts";
import { omitEmpty } from "../../../../specs/service-values.ts";
import { attempt, type Report } from "../../files/problems.ts";
import type { YamlNode } from "../../files/yaml-node.ts";

type Resources = NonNullable<TaskTemplateJson["Resources"]>;

/** Returns the resources of the spec, and the memory that the kernel reclaims last, or 0. */
export function readResources(
  { Limits: limits, ...others }: Resources,
  service: YamlNode,
  report: Report,
): { readonly resources: Resources; readonly softLimitBytes: number } {
  const read = <T>(key: string, convert: (node: YamlNode) => T) =>
    attempt(report, service.child(key).keyPath, () => convert(service.child(key)));
  // A negative value means no limit, like 0.
  const merge = (key: string, convert: (node: YamlNode) => number, path: string, deployed = 0) =>
    Math.max(
      0,
      read(key, (node) => {
        const value = convert(node);
        if (value === 0 || deployed === 0 || value === deployed) return value || deployed;
        throw node.invalid(`: deploy.resources.${path} has another value; remove one of them`);
      }) ?? 0,
    );
  const merged = {
    NanoCPUs: merge("cpus", readNanoCpus, "limits.cpus", limits?.NanoCPUs),
    MemoryBytes: merge("mem_limit", readSize, "limits.memory", limits?.MemoryBytes),
    Pids: merge("pids_limit", readInteger, "limits.pids", limits?.Pids),
  };
  const swapBytes = read("memswap_limit", (node) => readSwap(node, merged.MemoryBytes));
  const swappiness = read("mem_swappiness", readSwappiness);
  const reserved = others.Reservations?.MemoryBytes;
  return {
    resources: {
      ...omitEmpty({ Limits: omitEmpty(merged) }),
      ...others,
      ...(swapBytes !== undefined && { SwapBytes: swapBytes }),
      ...(swappiness !== undefined && { MemorySwappiness: swappiness }),
    },
    softLimitBytes: merge("mem_reservation", readSize, "reservations.memory", reserved),
  };
}

function readNanoCpus(node: YamlNode): number {
  const cpus = node.numberOrNull() ?? 0;
  if (cpus >= 0 && Number.isFinite(cpus)) return Math.round(cpus * 1e9);
  throw node.invalid("must be a number of CPUs, such as 0.5");
}

function readSize(node: YamlNode): number {
  return node.text() === "-1" ? -1 : node.bytes();
}

function readInteger(node: YamlNode): number {
  const value = node.numberOrNull() ?? 0;
  if (Number.isSafeInteger(value)) return value;
  throw node.invalid("must be an integer");
}

/** Compose limits the sum of memory and swap, and a service spec limits the swap alone. */
function readSwap(node: YamlNode, memoryBytes: number): number | undefined {
  const totalBytes = readSize(node);
  if (totalBytes === 0) return undefined;
  if (totalBytes === -1) return memoryBytes === 0 ? undefined : -1;
  if (memoryBytes > 0 && totalBytes >= memoryBytes) return totalBytes - memoryBytes;
  throw node.invalid(
    ": it limits the sum of memory and swap, so set mem_limit to the same size or a smaller one",
  );
}

function readSwappiness(node: YamlNode): number | undefined {
  if (["", "-1"].includes(node.text())) return undefined;
  const value = readInteger(node);
  if (value >= 0 && value <= 100) return value;
  throw node.invalid("must be an integer from 0 to 100");
}
