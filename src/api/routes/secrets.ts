/**
 * Routes for secrets and configs. They behave identically, except that the data of a secret is
 * never returned.
 */

import type { FastifyRequest } from "fastify";
import type { Secret } from "../../model/secret.ts";
import { requireManager } from "../context.ts";
import { readFileSpec, writeSecretOrConfig } from "../convert/secret.ts";
import {
  type Filters,
  matchesExactly,
  matchesLabels,
  matchesPrefix,
  parseFilters,
} from "../filters.ts";
import { sendJsonList } from "../json-list.ts";
import { sendEmpty, sendJson } from "../reply.ts";
import { getQuery, pathParameter, readJson, versionParameter } from "../request.ts";
import { getBackend, getScope } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";

export function secretRoutes(routes: RouteTable): void {
  for (const noun of ["secret", "config"] as const) {
    const getFiles = (request: FastifyRequest) => getBackend(request)[`${noun}s`];

    routes.get(
      `/${noun}s`,
      { action: "list", resource: noun, role: "viewer" },
      async (request, reply) => {
        const filters = parseFilters(getQuery(request).get("filters"), [
          "id",
          "label",
          "name",
          "names",
        ]);
        requireManager(getBackend(request));
        const matching = (await getFiles(request).list()).filter((row) =>
          fileMatches(row, filters),
        );
        return sendJsonList(reply, matching, (row) => writeSecretOrConfig(row, noun));
      },
    );

    routes.get(
      `/${noun}s/:id`,
      { action: "inspect", resource: noun, role: "viewer" },
      async (request, reply) => {
        requireManager(getBackend(request));
        return sendJson(
          reply,
          writeSecretOrConfig(await getFiles(request).get(pathParameter(request, "id")), noun),
        );
      },
    );

    routes.post(
      `/${noun}s/create`,
      { action: "create", resource: noun, role: "deployer" },
      async (request, reply) => {
        requireManager(getBackend(request));
        const spec = readFileSpec(await readJson(request), noun);
        getScope(request).audit.noteTarget(spec);
        const id = await getFiles(request).create(spec);
        return sendJson(reply, { ID: id }, 201);
      },
    );

    routes.post(
      `/${noun}s/:id/update`,
      { action: "update", resource: noun, role: "deployer" },
      async (request, reply) => {
        requireManager(getBackend(request));
        const version = versionParameter(getQuery(request), noun);
        const spec = readFileSpec(await readJson(request), noun);
        // The parameter and its response are Shoal's extension, for `shoal secret update`.
        const renews = getQuery(request).flag("renew");
        const id = pathParameter(request, "id");
        const { hasNewContent, services } = await getFiles(request).update(
          id,
          version,
          spec,
          renews,
        );
        if (!renews) return sendEmpty(reply, 200);
        return sendJson(reply, { Renewed: hasNewContent, Services: services });
      },
    );

    routes.delete(
      `/${noun}s/:id`,
      { action: "delete", resource: noun, role: "deployer" },
      async (request, reply) => {
        requireManager(getBackend(request));
        await getFiles(request).remove(pathParameter(request, "id"));
        return sendEmpty(reply, 204);
      },
    );
  }
}

/** `name` matches a prefix, and `names` matches exactly. See daemon/cluster/filters.go in moby. */
function fileMatches(row: Secret, filters: Filters): boolean {
  return (
    matchesPrefix(filters, "id", row.id) &&
    matchesPrefix(filters, "name", row.spec.name) &&
    matchesExactly(filters, "names", row.spec.name) &&
    matchesLabels(filters, "label", row.spec.labels)
  );
}
