/**
 * Implements the filters of `docker ps` and `docker container prune`. See daemon/list.go and
 * daemon/prune.go in moby.
 */

import type { Backend } from "../backend/backend.ts";
import { failure } from "../lib/errors.ts";
import type { Container } from "../model/container.ts";
import type { CallerContext } from "./context.ts";
import { connectedNetworks, networkMode } from "./convert/container-networks.ts";
import { getHealthStatus, getStatus, isActive } from "./convert/container-state.ts";
import { portRange } from "./convert/port-bindings.ts";
import { parseTimestamp } from "./convert/time.ts";
import {
  booleanFilter,
  type Filters,
  matchesExactly,
  matchesLabels,
  parseFilters,
  patternFilter,
  pruneUntil,
} from "./filters.ts";

const listFilterNames = [
  "ancestor",
  "before",
  "exited",
  "expose",
  "health",
  "id",
  "is-task",
  // This filter applies only to Windows. On Linux, Docker accepts and ignores it.
  "isolation",
  "label",
  "name",
  "network",
  "publish",
  "since",
  "status",
  "volume",
];
const pruneFilters = ["until", "label", "label!"];
const states = ["created", "restarting", "running", "removing", "paused", "exited", "dead"];
/** The label that identifies the container of a task. */
const taskLabel = "com.docker.swarm.task.id";

/**
 * Parses the filters for listing containers. Throws ShoalError("invalid") for an unknown filter or
 * an invalid value.
 */
export function listFilters(text: string): Filters {
  const filters = parseFilters(text, listFilterNames);
  const requireValues = (name: string, isValid: (value: string) => boolean) => {
    const invalid = (filters.get(name) ?? []).find((value) => !isValid(value));
    if (invalid !== undefined) throw failure("invalid", `invalid filter '${name}=${invalid}'`);
  };
  requireValues("status", (status) => states.includes(status));
  requireValues("health", (health) =>
    ["none", "starting", "healthy", "unhealthy"].includes(health),
  );
  requireValues("exited", (code) => /^-?\d+$/.test(code));
  for (const port of [...(filters.get("publish") ?? []), ...(filters.get("expose") ?? [])]) {
    portRange(port);
  }
  return filters;
}

/** Returns the containers that match the filters. */
export async function matchingContainers(
  backend: Backend,
  filters: Filters,
): Promise<readonly Container[]> {
  const [beforeName] = filters.get("before") ?? [];
  const [sinceName] = filters.get("since") ?? [];
  const [containers, before, since, ancestors] = await Promise.all([
    backend.containers.list(),
    beforeName === undefined ? null : backend.containers.get(beforeName),
    sinceName === undefined ? null : backend.containers.get(sinceName),
    ancestorIds(backend, filters),
  ]);
  const isTask = booleanFilter(filters, "is-task");
  const ids = containers.map(({ id }) => id);
  const matchesId = await patternFilter(filters, "id", ids);
  // Docker's names begin with a slash, which a pattern may include or omit.
  const names = containers.flatMap(({ name }) => [name, `/${name}`]);
  const matchesName = await patternFilter(filters, "name", names);
  return containers.filter(
    (container) =>
      matchesId(container.id) &&
      (matchesName(container.name) || matchesName(`/${container.name}`)) &&
      matchesLabels(filters, "label", container.labels) &&
      matchesExactly(filters, "status", getStatus(container)) &&
      matchesExactly(filters, "health", getHealthStatus(container)) &&
      (isTask === null || Object.hasOwn(container.labels, taskLabel) === isTask) &&
      (!filters.has("exited") ||
        (container.state === "exited" &&
          matchesExactly(filters, "exited", String(container.exitCode)))) &&
      (before === null || container.createdAt < before.createdAt) &&
      (since === null || container.createdAt > since.createdAt) &&
      matchesNetwork(filters, container) &&
      matchesVolume(filters, container) &&
      matchesPorts(filters, container) &&
      matchesAncestor(filters, ancestors, container),
  );
}

/**
 * Returns the containers that `docker container prune` removes. Running and restarting containers
 * are never included, and neither is that of a task which is about to start.
 */
export async function prunableContainers(
  { backend, clock }: CallerContext,
  text: string,
): Promise<readonly Container[]> {
  const filters = parseFilters(text, pruneFilters);
  const until = pruneUntil(filters);
  const untilNs = parseTimestamp("until", until, clock.now());
  return (await backend.containers.list()).filter(
    (container) =>
      !isActive(container) &&
      (container.host !== undefined || container.state !== "created") &&
      (untilNs === null || BigInt(container.createdAt) * 1_000_000n < untilNs) &&
      matchesLabels(filters, "label", container.labels) &&
      !(filters.has("label!") && matchesLabels(filters, "label!", container.labels)),
  );
}

function matchesNetwork(filters: Filters, container: Container): boolean {
  const filterValues = filters.get("network");
  if (filterValues === undefined || filterValues.length === 0) return true;
  const mode = networkMode(container);
  return (
    (["host", "none"].includes(mode) && filterValues.includes(mode)) ||
    connectedNetworks(container).some(
      ({ networkName, networkId }) =>
        filterValues.includes(networkName) ||
        filterValues.some((id) => id !== "" && networkId.startsWith(id)),
    )
  );
}

function matchesVolume(filters: Filters, container: Container): boolean {
  const filterValues = filters.get("volume");
  if (filterValues === undefined || filterValues.length === 0) return true;
  return container.mounts.some(
    (mount) =>
      filterValues.includes(mount.target) || filterValues.includes(mount.source ?? mount.target),
  );
}

/** As in Docker, a container matches if any of its published or exposed ports matches. */
function matchesPorts(
  filters: Filters,
  { state, ports = [], host: hostConfig }: Container,
): boolean {
  const published = filters.get("publish") ?? [];
  const exposed = filters.get("expose") ?? [];
  if (published.length + exposed.length === 0) return true;
  if (state !== "running") return false;
  const matchesAnyRange = (
    filterValues: readonly string[],
    number: number,
    protocol: string | undefined,
  ) =>
    filterValues.some((text) => {
      const range = portRange(text);
      return range.first <= number && number <= range.last && range.protocol === protocol;
    });
  return (
    ports.some(
      (port) =>
        matchesAnyRange(published, port.published, port.protocol) ||
        matchesAnyRange(exposed, port.target, port.protocol),
    ) ||
    (hostConfig?.exposedPorts ?? []).some((port) => {
      const [number, protocol] = port.split("/");
      return matchesAnyRange(exposed, Number(number), protocol);
    })
  );
}

/** Resolves the image references in the `ancestor` filter to image IDs. */
async function ancestorIds(backend: Backend, filters: Filters): Promise<ReadonlySet<string>> {
  const filterValues = filters.get("ancestor") ?? [];
  const lookups = filterValues.map((name) => backend.images.get(name).catch(() => null));
  return new Set((await Promise.all(lookups)).flatMap((image) => image?.id ?? []));
}

/**
 * An image name also matches containers that were created when the name referred to a different
 * image.
 */
function matchesAncestor(
  filters: Filters,
  ids: ReadonlySet<string>,
  container: Container,
): boolean {
  const filterValues = filters.get("ancestor");
  if (filterValues === undefined || filterValues.length === 0 || ids.has(container.imageId))
    return true;
  const hex = container.imageId.replace(/^sha256:/, "");
  const name = container.imageRef.replace(/@.*$/, "");
  return filterValues.some(
    (image) =>
      container.imageRef === image ||
      name === image ||
      name === `${image}:latest` ||
      container.imageId === image ||
      (image.length >= 4 && hex.startsWith(image)),
  );
}
