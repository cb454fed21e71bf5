/** Merges the definitions of a service from two stack files. Both are in the long syntax. */
import { type Dict, isDict, YamlNode } from "./yaml-node.ts";

/** Lists in which a later entry replaces the earlier one with the same identity. */
const identities: Readonly<Record<string, (entry: YamlNode) => string>> = {
  configs: (entry) => entry.at("source").text(),
  secrets: (entry) => entry.at("source").text(),
  volumes: (entry) => entry.at("target").text(),
  ports(entry) {
    const published = entry.at("published").numberOrNull() ?? 0;
    const protocol = entry.at("protocol").text() || "tcp";
    return `${published}/${protocol}/${published === 0 ? entry.at("target").text() : ""}`;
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
  const identity = identities[path];
  if (identity !== undefined) return mergeEntries([base, override ?? []].flat(), identity);
  if (override === undefined || override === null || override === "") return base;
  if (Array.isArray(base) && Array.isArray(override)) {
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
      merge(earlier.at(key).value, later.at(key).value, path === "" ? key : `${path}.${key}`),
    ]),
  );
}

function mergeEntries(
  entries: readonly unknown[],
  identity: (entry: YamlNode) => string,
): unknown[] {
  const byIdentity = new Map(entries.map((entry) => [identity(new YamlNode(entry, "")), entry]));
  return [...byIdentity].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, entry]) => entry);
}
