/**
 * Compares service specs by their meaning. Clients write the same settings in different ways: they
 * send or omit defaults, and they order lists differently.
 */
import { findChangedPaths } from "./changed-paths.ts";
import { defaultRestart, defaultStopGraceNs, defaultUpdate } from "./defaults.ts";
import { isJob, type ServiceSpec } from "./service.ts";
import type { ContainerSpec, Mount, TaskSpec } from "./task.ts";

/** The label in which a stack deployment records the image as the stack file names it. */
export const imageLabel = "com.docker.stack.image";

/** Returns the spec with its defaults filled in, its unordered lists sorted and no credentials. */
export function normalizeSpec(spec: ServiceSpec): ServiceSpec {
  const { hasLegacyNetworks: _legacy, ...rest } = spec;
  const { [imageLabel]: _image, ...labels } = spec.labels;
  const updateConfig = isJob(spec) ? null : defaultUpdate;
  return {
    ...rest,
    labels,
    task: normalizeTask(spec.task),
    update: spec.update ?? updateConfig,
    rollback: spec.rollback ?? updateConfig,
    endpointMode: spec.endpointMode ?? "vip",
    ports: sortBy(spec.ports, (port) => `${port.published}/${port.target}/${port.protocol}`),
  };
}

/** The ID identifies a secret or config, because a renewal renames the one with the old content. */
export function isEquivalentSpec(a: ServiceSpec, b: ServiceSpec): boolean {
  return isSame(withoutFileNames(normalizeSpec(a)), withoutFileNames(normalizeSpec(b)));
}

function withoutFileNames(spec: ServiceSpec): object {
  const { container } = spec.task;
  const [secrets, configs] = [container.secrets, container.configs].map((references) =>
    references.map(({ id, file }) => ({ id, file })),
  );
  return { ...spec, task: { ...spec.task, container: { ...container, secrets, configs } } };
}

/** Returns `spec` with the number of tasks that `source` has. */
export function withScale(spec: ServiceSpec, source: ServiceSpec): ServiceSpec {
  return spec.mode.kind === source.mode.kind ? { ...spec, mode: source.mode } : spec;
}

/**
 * Returns `desired`, but with the parts of `current` that mean the same. The orchestrator compares
 * specs literally, and would otherwise replace tasks for a difference in spelling.
 */
export function keepEquivalentParts(desired: ServiceSpec, current: ServiceSpec): ServiceSpec {
  const [next, previous] = [normalizeSpec(desired), normalizeSpec(current)];
  const isSameTask = isSame(
    { ...next.task, placement: null },
    { ...previous.task, placement: null },
  );
  const task = isSameTask ? current.task : desired.task;
  const { placement } = (isSame(next.task.placement, previous.task.placement) ? current : desired)
    .task;
  const { registryAuth } = desired.task.container;
  return {
    ...desired,
    task: { ...task, placement, container: { ...task.container, registryAuth } },
    ports: isSame(next.ports, previous.ports) ? current.ports : desired.ports,
  };
}

function isSame(a: unknown, b: unknown): boolean {
  return findChangedPaths(a, b).length === 0;
}

function normalizeTask(task: TaskSpec): TaskSpec {
  const { restart, placement, limits } = task;
  return {
    ...task,
    container: normalizeContainer(task.container),
    restart: {
      condition: restart?.condition ?? defaultRestart.condition,
      delayNs: restart?.delayNs ?? defaultRestart.delayNs,
      maxAttempts: restart?.maxAttempts ?? defaultRestart.maxAttempts,
      windowNs: restart?.windowNs ?? defaultRestart.windowNs,
    },
    placement: placement && {
      ...placement,
      constraints: placement.constraints.toSorted(),
      platforms: sortBy(placement.platforms, ({ os, architecture }) => `${os}/${architecture}`),
    },
    networks: sortBy(task.networks, ({ target }) => target).map((attachment) => ({
      ...attachment,
      aliases: [...new Set(attachment.aliases)].sort(),
    })),
    limits: limits && { ...limits, ...describeExplicitZeros(limits.swapBytes, limits.swappiness) },
  };
}

/** A swap setting of 0 differs from an absent one, but the comparison treats both as empty. */
function describeExplicitZeros(...values: readonly (number | undefined)[]): object {
  return { explicitZeros: values.flatMap((value, index) => (value === 0 ? [index + 1] : [])) };
}

function normalizeContainer(container: ContainerSpec): ContainerSpec {
  return {
    ...container,
    // The sort is stable, so the last value of a repeated variable stays the last one.
    env: sortBy(container.env, (entry) => entry.split("=", 1)[0] ?? ""),
    mounts: sortBy(container.mounts, ({ target }) => target).map(normalizeMount),
    secrets: sortBy(container.secrets, ({ file }) => file.name),
    configs: sortBy(container.configs, ({ file }) => file.name),
    ulimits: sortBy(container.ulimits, ({ name }) => name),
    capabilityAdd: container.capabilityAdd.toSorted(),
    capabilityDrop: container.capabilityDrop.toSorted(),
    stopGraceNs: container.stopGraceNs ?? defaultStopGraceNs,
    isolation: "default",
    registryAuth: null,
    // An explicit `false` overrides the node's default, so it differs from an absent value.
    ...(container.init === false && { disablesInit: true }),
  };
}

function normalizeMount(mount: Mount): Mount {
  const { volume } = mount;
  return volume !== null && isSame(volume, null) ? { ...mount, volume: null } : mount;
}

function sortBy<T>(items: readonly T[], getKey: (item: T) => string): readonly T[] {
  return items
    .map((item) => ({ item, key: getKey(item) }))
    .sort((a, b) => Number(a.key > b.key) - Number(a.key < b.key))
    .map(({ item }) => item);
}
