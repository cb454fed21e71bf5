/**
 * Applies the flags of `service update` to a service's current spec, as the Docker CLI does. A field
 * that no flag names is left as it is, because even a new order of its entries can replace tasks.
 */
import { failure } from "../lib/errors.ts";
import type {
  ContainerSpecJson,
  ServiceModeJson,
  ServiceSpecJson,
  TaskTemplateJson,
} from "../specs/engine-types.ts";
import { normalizeCapabilities, omitEmpty } from "../specs/service-values.ts";
import { parseKeyValuePairs, splitShellWords } from "../specs/values.ts";
import type { Flags } from "./flag.ts";
import { cut } from "./go-values.ts";
import { parseMount } from "./service-mount.ts";
import { parsePorts, updatePorts } from "./service-ports.ts";
import {
  capabilityList,
  configReferences,
  healthcheck,
  logDriver,
  networkAttachment,
  resources,
  restartPolicy,
  type SpecContext,
  secretReferences,
  setOrDelete,
  ulimitList,
  updateConfig,
  withCallerValue,
} from "./service-spec.ts";
import {
  familiarImage,
  parseGenericResources,
  parseNameServer,
  parseNetwork,
  parsePreference,
  parseSearchDomain,
  parseUlimit,
  sortedBy,
  toHostsLine,
} from "./service-values.ts";

/**
 * Returns a copy of `current` with the flags applied. Throws `invalid` if a flag conflicts with the
 * spec.
 */
export function updateSpec(
  current: ServiceSpecJson,
  flags: Flags,
  context: SpecContext,
): ServiceSpecJson {
  const spec = structuredClone(current);
  const task = spec.TaskTemplate;
  const container = task.ContainerSpec ?? {};
  task.ContainerSpec = container;

  updateContainerSettings(container, flags);
  updateContainerLists(container, flags, context);
  updateMounts(container, flags);
  updateNameResolution(container, flags);
  updateCapabilities(container, flags);
  updateResources(task, flags);
  updatePlacement(task, flags);
  updateNetworks(spec, flags, context);
  updateMode(spec.Mode, flags);
  updateEndpoint(spec, flags);

  if (isChanged(flags, "label")) spec.Labels = updateMap(spec.Labels, flags, "label");
  const restart = restartPolicy(flags, task.RestartPolicy);
  if (restart !== undefined) task.RestartPolicy = restart;
  const logging = logDriver(flags, context.env);
  if (logging !== undefined) task.LogDriver = logging;
  const update = updateConfig(flags, "update", spec.UpdateConfig);
  if (update !== undefined) spec.UpdateConfig = update;
  const rollback = updateConfig(flags, "rollback", spec.RollbackConfig);
  if (rollback !== undefined) spec.RollbackConfig = rollback;
  if (flags.isEnabled("force")) task.ForceUpdate += 1;
  return spec;
}

function updateContainerSettings(container: ContainerSpecJson, flags: Flags): void {
  const image = flags.text("image");
  if (image !== null) setOrDelete(container, "Image", familiarImage(image));
  for (const [flag, field] of [
    ["hostname", "Hostname"],
    ["workdir", "Dir"],
    ["user", "User"],
    ["stop-signal", "StopSignal"],
    ["isolation", "Isolation"],
  ] as const) {
    const text = flags.text(flag);
    if (text !== null) setOrDelete(container, field, text);
  }
  const args = flags.text("args");
  if (args !== null) setOrDelete(container, "Args", splitShellWords(args));
  const entrypoint = flags.text("entrypoint");
  if (entrypoint !== null) setOrDelete(container, "Command", splitShellWords(entrypoint));
  if (flags.has("init")) container.Init = flags.isEnabled("init");
  if (flags.has("tty")) setOrDelete(container, "TTY", flags.isEnabled("tty"));
  if (flags.has("read-only")) setOrDelete(container, "ReadOnly", flags.isEnabled("read-only"));
  const gracePeriodNs = flags.durationNs("stop-grace-period");
  if (gracePeriodNs !== null) container.StopGracePeriod = gracePeriodNs;
  const oomScoreAdj = flags.number("oom-score-adj");
  if (oomScoreAdj !== null) setOrDelete(container, "OomScoreAdj", oomScoreAdj);
  const health = healthcheck(flags, container.Healthcheck);
  if (health !== undefined) container.Healthcheck = health;
}

function updateContainerLists(
  container: ContainerSpecJson,
  flags: Flags,
  { env, ids }: SpecContext,
): void {
  const keyOf = (entry: string): string => cut(entry, "=")[0];
  if (isChanged(flags, "env")) {
    const kept = without(container.Env, flags.list("env-rm"), keyOf);
    const added = flags.list("env-add").map((entry) => withCallerValue(entry, env));
    const byName = new Map([...kept, ...added].map((entry) => [keyOf(entry), entry]));
    setOrDelete(container, "Env", [...byName.values()]);
  }
  if (isChanged(flags, "container-label")) {
    setOrDelete(container, "Labels", updateMap(container.Labels, flags, "container-label"));
  }
  if (isChanged(flags, "sysctl")) {
    setOrDelete(container, "Sysctls", updateMap(container.Sysctls, flags, "sysctl", keyOf));
  }
  if (isChanged(flags, "group")) {
    setOrDelete(container, "Groups", updateSet(container.Groups, flags, "group"));
  }
  if (isChanged(flags, "ulimit")) {
    const kept = without(container.Ulimits, flags.list("ulimit-rm").map(keyOf), ({ Name }) => Name);
    const added = flags.list("ulimit-add").map(parseUlimit);
    setOrDelete(container, "Ulimits", ulimitList([...kept, ...added]));
  }
  if (isChanged(flags, "secret")) {
    setOrDelete(container, "Secrets", [
      ...without(container.Secrets, flags.list("secret-rm"), ({ SecretName }) => SecretName),
      ...secretReferences(flags.list("secret-add"), ids),
    ]);
  }
  if (isChanged(flags, "config")) {
    setOrDelete(container, "Configs", [
      ...without(container.Configs, flags.list("config-rm"), ({ ConfigName }) => ConfigName),
      ...configReferences(flags.list("config-add"), ids),
    ]);
  }
}

function updateMounts(container: ContainerSpecJson, flags: Flags): void {
  if (!isChanged(flags, "mount")) return;
  const added = flags.list("mount-add").map(parseMount);
  const targets = added.map(({ Target }) => Target ?? "");
  if (new Set(targets).size < targets.length) throw failure("invalid", "duplicate mount target");
  const removed = [...flags.list("mount-rm"), ...targets];
  const kept = without(container.Mounts, removed, ({ Target }) => Target ?? "");
  const mounts = sortedBy(
    [...kept, ...added],
    ({ Source, Target }) => `${Source ?? ""}\0${Target}`,
  );
  setOrDelete(container, "Mounts", mounts);
}

function updateNameResolution(container: ContainerSpecJson, flags: Flags): void {
  if (isChanged(flags, "host")) {
    const removed = flags.list("host-rm").map((text) => cut(text, ":"));
    // A line may have several names, of which only the named ones are removed.
    const kept = (container.Hosts ?? []).flatMap((line) => {
      const [address = "", ...names] = line.trim().split(/\s+/);
      const remaining = names.filter(
        (name) => !removed.some(([host, ip]) => host === name && (!ip || ip === address)),
      );
      return remaining.length === 0 ? [] : [[address, ...remaining].join(" ")];
    });
    const added = flags.list("host-add").map(toHostsLine);
    setOrDelete(container, "Hosts", [...new Set([...kept, ...added])]);
  }
  if (["dns", "dns-search", "dns-option"].some((flag) => isChanged(flags, flag))) {
    const { Nameservers, Search, Options } = container.DNSConfig ?? {};
    container.DNSConfig = omitEmpty({
      Nameservers: [...new Set(updateSet(Nameservers, flags, "dns", parseNameServer))],
      Search: [...new Set(updateSet(Search, flags, "dns-search", parseSearchDomain))],
      Options: [...new Set(updateSet(Options, flags, "dns-option"))],
    });
  }
}

/**
 * Adding a dropped capability only cancels the drop, and dropping an added one only cancels the
 * addition. `RESET` empties the list of its flag.
 */
function updateCapabilities(container: ContainerSpecJson, flags: Flags): void {
  if (!flags.has("cap-add") && !flags.has("cap-drop")) return;
  const toAdd = new Set(normalizeCapabilities(flags.list("cap-add")));
  const toDrop = new Set(normalizeCapabilities(flags.list("cap-drop")));
  const start = (current: readonly string[] | undefined, changes: Set<string>): Set<string> =>
    new Set(changes.delete("RESET") ? [] : normalizeCapabilities(current ?? []));
  const added = start(container.CapabilityAdd, toAdd);
  const dropped = start(container.CapabilityDrop, toDrop);
  for (const name of toDrop) if (!toAdd.has(name) && !added.delete(name)) dropped.add(name);
  for (const name of toAdd) if (!dropped.delete(name)) added.add(name);
  setOrDelete(container, "CapabilityAdd", capabilityList([...added]));
  setOrDelete(container, "CapabilityDrop", capabilityList([...dropped]));
}

function updateResources(task: TaskTemplateJson, flags: Flags): void {
  const names = [
    "limit-cpu",
    "limit-memory",
    "limit-pids",
    "memory-swap",
    "memory-swappiness",
    "reserve-cpu",
    "reserve-memory",
  ];
  if (names.some((name) => flags.has(name))) task.Resources = resources(flags, task.Resources);
  if (!isChanged(flags, "generic-resource")) return;
  const reservations = { ...task.Resources?.Reservations };
  const requested = [
    ...(reservations.GenericResources ?? []),
    ...parseGenericResources(flags.list("generic-resource-add")),
  ];
  const byKind = new Map(
    requested.map((resource, index) => [resource.DiscreteResourceSpec?.Kind ?? index, resource]),
  );
  for (const kind of flags.list("generic-resource-rm")) {
    if (byKind.delete(kind)) continue;
    throw failure("invalid", `could not find generic-resource \`${kind}\` to remove it`);
  }
  setOrDelete(reservations, "GenericResources", [...byKind.values()]);
  task.Resources = { ...task.Resources, Reservations: reservations };
}

function updatePlacement(task: TaskTemplateJson, flags: Flags): void {
  const placement = task.Placement ?? {};
  if (isChanged(flags, "constraint")) {
    setOrDelete(placement, "Constraints", updateSet(placement.Constraints, flags, "constraint"));
    task.Placement = placement;
  }
  if (isChanged(flags, "placement-pref")) {
    const removed = flags
      .list("placement-pref-rm")
      .map((text) => parsePreference(text).Spread.SpreadDescriptor);
    setOrDelete(placement, "Preferences", [
      ...without(placement.Preferences, removed, ({ Spread }) => Spread?.SpreadDescriptor ?? ""),
      ...flags.list("placement-pref-add").map(parsePreference),
    ]);
    task.Placement = placement;
  }
  const maxReplicas = flags.number("replicas-max-per-node");
  if (maxReplicas !== null) {
    setOrDelete(placement, "MaxReplicas", maxReplicas);
    task.Placement = placement;
  }
}

function updateNetworks(spec: ServiceSpecJson, flags: Flags, { ids }: SpecContext): void {
  if (!isChanged(flags, "network")) return;
  const task = spec.TaskTemplate;
  // Move networks out of the deprecated Spec.Networks field, or they would reappear when the last
  // task network is removed.
  const current = task.Networks?.length ? task.Networks : spec.Networks;
  delete spec.Networks;
  const removed = flags.list("network-rm").map((name) => ids.network.get(name) ?? name);
  const networks = without(current, removed, ({ Target }) => Target ?? "");
  for (const network of flags.list("network-add").map(parseNetwork)) {
    const attachment = networkAttachment(network, ids);
    if (networks.some(({ Target }) => Target === attachment.Target)) {
      throw failure("invalid", `service is already attached to network ${network.name}`);
    }
    networks.push(attachment);
  }
  setOrDelete(
    task,
    "Networks",
    sortedBy(networks, ({ Target }) => Target ?? ""),
  );
}

function updateMode({ Replicated, ReplicatedJob }: ServiceModeJson, flags: Flags): void {
  const replicas = flags.number("replicas");
  if (replicas !== null) {
    if (Replicated !== undefined) Replicated.Replicas = replicas;
    else if (ReplicatedJob !== undefined) ReplicatedJob.TotalCompletions = replicas;
    else throw failure("invalid", "replicas can only be used with replicated mode");
  }
  const maxConcurrent = flags.number("max-concurrent");
  if (maxConcurrent === null) return;
  if (ReplicatedJob === undefined) {
    throw failure("invalid", "max-concurrent can only be used with replicated-job mode");
  }
  ReplicatedJob.MaxConcurrent = maxConcurrent;
}

function updateEndpoint(spec: ServiceSpecJson, flags: Flags): void {
  const mode = flags.text("endpoint-mode");
  if (mode === null && !isChanged(flags, "publish")) return;
  spec.EndpointSpec ??= {};
  if (mode !== null) setOrDelete(spec.EndpointSpec, "Mode", mode);
  if (!isChanged(flags, "publish")) return;
  const ports = updatePorts(
    spec.EndpointSpec.Ports ?? [],
    flags.list("publish-rm").flatMap(parsePorts),
    flags.list("publish-add").flatMap(parsePorts),
  );
  setOrDelete(spec.EndpointSpec, "Ports", ports);
}

/** Returns whether `--FLAG-add` or `--FLAG-rm` is set. */
function isChanged(flags: Flags, flag: string): boolean {
  return flags.has(`${flag}-add`) || flags.has(`${flag}-rm`);
}

/** Removes the keys of `--FLAG-rm`, and then sets the pairs of `--FLAG-add`. */
function updateMap(
  current: Readonly<Record<string, string>> | null | undefined,
  flags: Flags,
  flag: string,
  parseKey: (text: string) => string = (text) => text,
): Record<string, string> {
  const removed = flags.list(`${flag}-rm`).map(parseKey);
  const kept = without(Object.entries(current ?? {}), removed, ([key]) => key);
  return { ...Object.fromEntries(kept), ...parseKeyValuePairs(flags.list(`${flag}-add`)) };
}

/** Adds the values of `--FLAG-add`, removes those of `--FLAG-rm`, and sorts the result. */
function updateSet(
  current: readonly string[] | undefined,
  flags: Flags,
  flag: string,
  parse: (text: string) => string = (text) => text,
): string[] {
  const values = [...(current ?? []), ...flags.list(`${flag}-add`).map(parse)];
  return without(values, flags.list(`${flag}-rm`), (value) => value).sort();
}

function without<T>(
  items: readonly T[] | undefined,
  keys: readonly string[],
  keyOf: (item: T) => string,
): T[] {
  return (items ?? []).filter((item) => !keys.includes(keyOf(item)));
}
