/** Merges the definitions of a service from two stack files. Both are in the long syntax. */
import { mergeSteps } from "./release-steps.ts";
import { type Dict, isDict, YamlNode } from "./yaml-node.ts";

/**
 * Computes the key of a list entry, for each list in which a later entry replaces an earlier entry
 * with the same key.
 */
const entryKeyFunctions: Readonly<Record<string, (entry: YamlNode) => string>> = {
  configs: (entry) => entry.child("source").text(),
  secrets: (entry) => entry.child("source").text(),
  volumes: (entry) => entry.child("target").text(),
  ports(entry) {
    const published = entry.child("published").numberOrNull() ?? 0;
    const protocol = entry.child("protocol").text() || "tcp";
    return `${published}/${protocol}/${published === 0 ? entry.child("target").text() : ""}`;
  },
};
/** Mappings with user-defined keys. A later value replaces the earlier one even if it is empty. */
const userKeyedMaps = /^(labels|sysctls|ulimits|deploy\.labels|logging\.options)$/;
/** Lists that a later file replaces. Other lists are concatenated. */
const replacedLists = /^(command|entrypoint|healthcheck\.test|networks\..*\.aliases)$/;

export function mergeService(base: Dict, override: Dict): Dict {
  return merge(base, override, "") as Dict;
}

function merge(base: unknown, override: unknown, path: string): unknown {
  if (base === undefined || base === null) return override ?? base;
  const getEntryKey = entryKeyFunctions[path];
  if (getEntryKey !== undefined) return mergeEntries([base, override ?? []].flat(), getEntryKey);
  if (override === undefined || override === null || override === "") return base;
  if (Array.isArray(base) && Array.isArray(override)) {
    if (path === "pre_start") return mergeSteps(base, override);
    if (!replacedLists.test(path)) return [...base, ...override];
    return override.length > 0 ? override : base;
  }
  if (!isDict(base) || !isDict(override)) return override;
  if (userKeyedMaps.test(path)) return { ...base, ...override };
  // The options of one log driver do not apply to another.
  const drivers = new Set([base["driver"], override["driver"]].filter(Boolean));
  if (path === "logging" && drivers.size > 1) return override;
  const [earlier, later] = [new YamlNode(base, ""), new YamlNode(override, "")];
  return Object.fromEntries(
    Object.keys({ ...base, ...override }).map((key) => [
      key,
      merge(earlier.child(key).value, later.child(key).value, path === "" ? key : `${path}.${key}`),
    ]),
  );
}

function mergeEntries(
  entries: readonly unknown[],
  getEntryKey: (entry: YamlNode) => string,
): unknown[] {
  const entriesByKey = new Map(
    entries.map((entry) => [getEntryKey(new YamlNode(entry, "")), entry]),
  );
  return [...entriesByKey].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, entry]) => entry);
}
