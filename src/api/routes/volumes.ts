/** Routes for this node's volumes. */

import type { RemoteVolume } from "../../backend/managed-volumes.ts";
import { command, say } from "../../lib/advice.ts";
import { failure, ShoalError } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import { labelWarnings } from "../../model/label-warnings.ts";
import { anonymousLabel, type Volume } from "../../model/volume.ts";
import type { ApiContext } from "../context.ts";
import { readVolumeSpec, writeVolume } from "../convert/volume.ts";
import {
  booleanFilter,
  type Filters,
  matchesExactly,
  matchesLabels,
  parseFilters,
  patternFilter,
} from "../filters.ts";
import { sendEmpty, sendJson } from "../reply.ts";
import { getQuery, pathParameter, readJson } from "../request.ts";
import { getBackend, getScope } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";
import { clientVersion } from "../version.ts";

const listFilters = ["dangling", "driver", "label", "name"];
const pruneFilters = ["all", "label", "label!"];

export function volumeRoutes(routes: RouteTable, { log }: ApiContext): void {
  routes.get(
    "/volumes",
    { action: "list", resource: "volume", role: "viewer" },
    async (request, reply) => {
      const { volumes, containers } = getBackend(request);
      const filters = parseFilters(getQuery(request).get("filters"), listFilters);
      const dangling = booleanFilter(filters, "dangling");
      const usedVolumeNames = dangling === null ? null : volumesInUse(await containers.list());
      const fromPlugins = await volumes.listFromPlugins();
      const all = [...(await volumes.list()), ...fromPlugins.volumes];
      const names = all.map(({ name }) => name);
      const matchesName = await patternFilter(filters, "name", names);
      const matching = all.filter(
        (volume) =>
          matchesName(volume.name) &&
          volumeMatches(volume, filters) &&
          (usedVolumeNames === null || usedVolumeNames.has(volume.name) !== dangling),
      );
      return sendJson(reply, {
        Volumes: matching.map(writeVolume),
        Warnings: fromPlugins.warnings,
      });
    },
  );

  routes.get(
    "/volumes/:name",
    { action: "inspect", resource: "volume", role: "viewer" },
    async (request, reply) =>
      sendJson(
        reply,
        writeVolume(await getBackend(request).volumes.get(pathParameter(request, "name"))),
      ),
  );

  routes.post(
    "/volumes/create",
    { action: "create", resource: "volume", role: "deployer" },
    async (request, reply) => {
      const { volumes } = getBackend(request);
      const { driver, spec } = readVolumeSpec(await readJson(request));
      getScope(request).audit.noteTarget(spec);
      // The response has no field for warnings.
      for (const warning of labelWarnings("volume", spec.labels))
        log.warn({ volume: spec.name }, warning);
      return sendJson(reply, writeVolume(await volumes.create(driver, spec)), 201);
    },
  );

  routes.post(
    "/volumes/prune",
    { action: "prune", resource: "volume", role: "admin" },
    async (request, reply) => {
      const { volumes } = getBackend(request);
      const filters = parseFilters(getQuery(request).get("filters"), pruneFilters);
      // Before API 1.42, a prune also removed named volumes. The Docker CLI of those versions warns
      // about this.
      const all =
        (booleanFilter(filters, "all") ?? false) ||
        !clientVersion(request.originalUrl).supports("1.42");
      const prunable = (await volumes.list()).filter(
        ({ labels }) =>
          (all || Object.hasOwn(labels, anonymousLabel)) &&
          matchesLabels(filters, "label", labels) &&
          !(filters.has("label!") && matchesLabels(filters, "label!", labels)),
      );
      const { removed, bytes } = await volumes.prune(prunable.map(({ name }) => name));
      return sendJson(reply, { VolumesDeleted: removed, SpaceReclaimed: bytes });
    },
  );

  routes.delete(
    "/volumes/:name",
    { action: "delete", resource: "volume", role: "deployer" },
    async (request, reply) => {
      const { volumes, managedVolumes } = getBackend(request);
      const name = pathParameter(request, "name");
      const isForced = getQuery(request).flag("force");
      const remote = managedVolumes.findElsewhere(name);
      const addAdvice = (error: unknown) => {
        throw withLocation(error, name, remote);
      };
      // A forced removal ignores a missing volume, which would look as if the swarm's volume were gone.
      if (isForced && remote?.isManaged) await volumes.get(name).catch(addAdvice);
      await volumes.remove(name, isForced).catch(addAdvice);
      return sendEmpty(reply, 204);
    },
  );
}

/** Adds to "no such volume" where the swarm has a volume of this name, and how to remove it. */
function withLocation(error: unknown, name: string, remote: RemoteVolume | null): unknown {
  if (!(error instanceof ShoalError) || error.code !== "not-found" || remote === null) return error;
  const { nodeNames } = remote;
  const nodes = nodeNames.length > 3 ? `${nodeNames.length} other nodes` : nodeNames.join(", ");
  const location = nodes === "" ? "it is a managed volume without a node" : `it is on ${nodes}`;
  return failure(
    "not-found",
    say`${error.message} on this node; ${location}, so run ${command("volume rm", name)}`,
  );
}

function volumeMatches({ labels, driver = "local" }: Volume, filters: Filters): boolean {
  return matchesExactly(filters, "driver", driver) && matchesLabels(filters, "label", labels);
}

/** Returns the names of the volumes that are mounted by any container, including stopped ones. */
function volumesInUse(containers: readonly Container[]): ReadonlySet<string> {
  return new Set(
    containers.flatMap(({ mounts }) =>
      mounts.flatMap(({ kind, source }) => (kind === "volume" && source !== null ? [source] : [])),
    ),
  );
}
