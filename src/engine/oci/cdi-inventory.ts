/**
 * Derives a node's physical devices from the names in its CDI specifications. One device often has
 * several names: `nvidia-ctk` lists each GPU by index and by UUID, and again as a part of `all`.
 */
import { allDevices } from "../../model/device-reservations.ts";
import type { NodeDevice } from "../../model/resources.ts";
import type { CdiDevice } from "./cdi.ts";

export interface PhysicalDevice extends NodeDevice {
  /** The device's own device nodes on the host. */
  readonly paths: readonly string[];
}

/**
 * Two names of one kind are the same device if they have the same device nodes. A name whose nodes
 * include those of other devices is an alias of each of them.
 */
export function listPhysicalDevices(entries: Iterable<CdiDevice>): readonly PhysicalDevice[] {
  const byKind = new Map<string, CdiDevice[]>();
  for (const entry of entries) byKind.set(entry.kind, [...(byKind.get(entry.kind) ?? []), entry]);
  return [...byKind.values()].flatMap((ofKind) => {
    const named = ofKind.filter(({ name }) => name !== allDevices);
    return groupNames(named.length > 0 ? named : ofKind);
  });
}

function groupNames(entries: readonly CdiDevice[]): readonly PhysicalDevice[] {
  const covers = (outer: CdiDevice, inner: CdiDevice) =>
    outer === inner ||
    (inner.paths.length > 0 && inner.paths.every((path) => outer.paths.includes(path)));
  return entries.flatMap((entry) => {
    const covered = entries.filter((other) => covers(entry, other));
    const isGroup = covered.some((other) => !covers(other, entry));
    if (isGroup || covered[0] !== entry) return [];
    // The longest name is the UUID, which still means the same GPU after another one is removed.
    const { name } = covered.reduce((a, b) => (b.name.length > a.name.length ? b : a));
    const names = entries.filter((other) => covers(other, entry)).map((other) => other.name);
    const aliases = names.filter((other) => other !== name);
    return { kind: entry.kind, name, aliases, paths: entry.paths };
  });
}
