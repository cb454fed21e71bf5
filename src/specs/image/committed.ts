/**
 * Computes the configuration of a committed image: the container's settings, overridden by the
 * request (moby daemon/commit.go).
 */

import type { Container } from "../../model/container.ts";
import { declaredVolumes } from "../../model/declared-volumes.ts";
import type { ImageConfig } from "../../model/image.ts";
import { withVariables } from "../dockerfile/configure.ts";
import { applyChanges, parseChanges } from "./changes.ts";

/** Returns a container's settings as an image configuration. ONBUILD triggers are not inherited. */
export function containerToImageConfig(container: Container, image: ImageConfig): ImageConfig {
  const { spec, host: hostConfig } = container;
  return {
    ...image,
    // A name without a value is kept, because it unsets a variable of the base image.
    env: container.env,
    entrypoint: container.entrypoint,
    command: container.args,
    workingDir: container.workingDir,
    user: container.user,
    labels: container.labels,
    stopSignal: spec.stopSignal ?? image.stopSignal,
    exposedPorts: union(image.exposedPorts, hostConfig?.exposedPorts ?? []),
    volumes: union(image.volumes, declaredVolumes(container)),
    health: container.healthcheck,
    onBuild: [],
  };
}

/**
 * Merges `overrides` into the container's configuration, then applies the Dockerfile instructions
 * in `changes`.
 */
export function computeCommitConfig(
  base: ImageConfig,
  overrides: ImageConfig | null,
  changes: readonly string[],
): ImageConfig {
  const merged = overrides === null ? base : mergeConfigs(overrides, base);
  const changed = applyChanges(merged, changes);
  const names = new Set(parseChanges(changes).nodes.map(({ name }) => name));
  // A new entrypoint clears the command, which was written for the old entrypoint.
  return names.has("entrypoint") && !names.has("cmd") ? { ...changed, command: [] } : changed;
}

function mergeConfigs(overrides: ImageConfig, base: ImageConfig): ImageConfig {
  const overridesEntrypoint = overrides.entrypoint.length > 0;
  return {
    ...base,
    env: withVariables(base.env, envToPairs(overrides.env)),
    entrypoint: overridesEntrypoint ? overrides.entrypoint : base.entrypoint,
    command: overrides.command.length > 0 || overridesEntrypoint ? overrides.command : base.command,
    workingDir: overrides.workingDir || base.workingDir,
    user: overrides.user || base.user,
    labels: { ...base.labels, ...overrides.labels },
    stopSignal: overrides.stopSignal ?? base.stopSignal,
    exposedPorts: union(base.exposedPorts, overrides.exposedPorts),
    volumes: union(base.volumes, overrides.volumes),
    health: overrides.health ?? base.health,
    shell: overrides.shell.length > 0 ? overrides.shell : base.shell,
    onBuild: overrides.onBuild,
  };
}

function envToPairs(env: readonly string[]): readonly (readonly [string, string])[] {
  return env
    .filter((entry) => entry.includes("="))
    .map((entry) => [entry.slice(0, entry.indexOf("=")), entry.slice(entry.indexOf("=") + 1)]);
}

function union(list: readonly string[], more: readonly string[]): readonly string[] {
  return [...new Set([...list, ...more])];
}
