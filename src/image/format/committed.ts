/** Configuration of an image that is made of a container: the container's own, with what the request gives over it (moby daemon/commit.go). */

import type { Container } from "../../model/container.ts";
import { declaredVolumes } from "../../model/declared-volumes.ts";
import type { ImageConfig } from "../../model/image.ts";
import { withVariables } from "../dockerfile/configure.ts";
import { applyChanges } from "./changes.ts";

/** The settings that a container runs with, as an image's configuration. Instructions for builds (ONBUILD) end with the image that had them. */
export function containerRun(container: Container, image: ImageConfig): ImageConfig {
  const { spec, host } = container;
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
    exposedPorts: union(image.exposedPorts, host?.exposedPorts ?? []),
    volumes: union(image.volumes, declaredVolumes(container)),
    health: container.healthcheck,
    onBuild: [],
  };
}

/** `given` over the container's configuration, then `changes`: instructions of a Dockerfile. */
export function committedRun(
  base: ImageConfig,
  given: ImageConfig | null,
  changes: readonly string[],
): ImageConfig {
  const run = given === null ? base : mergedRun(given, base);
  const changed = applyChanges(run, changes);
  const sets = (name: string) =>
    changes.some((text) => new RegExp(`^\\s*${name}\\b`, "i").test(text));
  // A command is for the entrypoint that it was written with.
  return sets("ENTRYPOINT") && !sets("CMD") ? { ...changed, command: [] } : changed;
}

function mergedRun(given: ImageConfig, base: ImageConfig): ImageConfig {
  const ownEntrypoint = given.entrypoint.length > 0;
  return {
    ...base,
    env: withVariables(base.env, pairsOf(given.env)),
    entrypoint: ownEntrypoint ? given.entrypoint : base.entrypoint,
    command: given.command.length > 0 || ownEntrypoint ? given.command : base.command,
    workingDir: given.workingDir || base.workingDir,
    user: given.user || base.user,
    labels: { ...base.labels, ...given.labels },
    stopSignal: given.stopSignal ?? base.stopSignal,
    exposedPorts: union(base.exposedPorts, given.exposedPorts),
    volumes: union(base.volumes, given.volumes),
    health: given.health ?? base.health,
    shell: given.shell.length > 0 ? given.shell : base.shell,
    onBuild: given.onBuild,
  };
}

function pairsOf(env: readonly string[]): readonly (readonly [string, string])[] {
  return env
    .filter((entry) => entry.includes("="))
    .map((entry) => [entry.slice(0, entry.indexOf("=")), entry.slice(entry.indexOf("=") + 1)]);
}

function union(list: readonly string[], more: readonly string[]): readonly string[] {
  return [...new Set([...list, ...more])];
}
