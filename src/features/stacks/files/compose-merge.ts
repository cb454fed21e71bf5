/** Merges definitions by the rules of Docker Compose. Services must be in the long syntax. */
import { getMergeTags } from "../../../lib/yaml-scalars.ts";
import { mergeSteps } from "./release-steps.ts";
import { type Dict, isDict, YamlNode } from "./yaml-node.ts";

const fileTarget = (directory: string) => (entry: YamlNode) => {
  const target = entry.child("target").text() || entry.child("source").text();
  return target.startsWith("/") ? target : directory + target;
};

/** The key of an entry, for each list in which a later entry replaces an earlier one. */
const entryKeys: Readonly<Record<string, (entry: YamlNode) => string>> = {
  configs: fileTarget("/"),
  secrets: fileTarget("/run/secrets/"),
  volumes: (entry) => entry.child("target").text(),
  ports: (entry) =>
    [
      entry.child("published").numberOrNull() ?? 0,
      entry.child("target").text(),
      entry.child("protocol").text() || "tcp",
      entry.child("host_ip").text(),
    ].join("/"),
};
const replacedValues = /^(command|entrypoint|healthcheck\.test|ulimits\.[^.]+|environment\..*)$/s;

/**
 * Merges two definitions of a service, network, volume, secret or config. `source` is the later
 * definition as it was parsed, with its `!reset` and `!override` tags.
 */
export function mergeDefinitions(base: unknown, override: unknown, source: unknown): unknown {
  return merge(withoutTaggedKeys(base, source), override, "");
}

/** Removes the values that a later file resets or overrides. */
export function withoutTaggedKeys(base: unknown, source: unknown): unknown {
  if (!isDict(base) || !isDict(source)) return base;
  const tags = getMergeTags(source);
  const later = new YamlNode(source, "");
  const kept = Object.entries(base).filter(([key]) => !tags.has(key));
  return Object.fromEntries(
    kept.map(([key, value]) => [key, withoutTaggedKeys(value, later.child(key).value)]),
  );
}

function merge(base: unknown, override: unknown, path: string): unknown {
  if (override === undefined) return base;
  if (replacedValues.test(path) || base === undefined || base === null) return override;
  if (override === null) return base;
  if (Array.isArray(base) && Array.isArray(override)) return mergeLists(base, override, path);
  if (!isDict(base) || !isDict(override)) return override;
  // The options of one log driver do not apply to another.
  const drivers = new Set([base["driver"], override["driver"]].filter(Boolean));
  if (path === "logging" && drivers.size > 1) return override;
  const [earlier, later] = [new YamlNode(base, ""), new YamlNode(override, "")];
  return Object.fromEntries(
    Object.keys({ ...base, ...override }).map((key) => [
      key,
      merge(earlier.child(key).value, later.child(key).value, path === "" ? key : `${path}.${key}`),
    ]),
  ) satisfies Dict;
}

function mergeLists(
  base: readonly unknown[],
  override: readonly unknown[],
  path: string,
): unknown[] {
  if (path === "pre_start") return mergeSteps(base, override);
  const getKey = Object.hasOwn(entryKeys, path) ? entryKeys[path] : undefined;
  const entries = [...base, ...override].map(
    (entry) => [getKey?.(new YamlNode(entry, path)) ?? entry, entry] as const,
  );
  return [...new Map(entries).values()];
}
