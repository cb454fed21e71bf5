/** Routes for the backups of managed volumes. These are Shoal extensions to the Docker API. */
import type { FastifyRequest } from "fastify";
import type { ApiContext } from "../../../api/context.ts";
import { parseTimestamp } from "../../../api/convert/time.ts";
import { clientSignal, sendJson } from "../../../api/reply.ts";
import { getQuery, pathParameter } from "../../../api/request.ts";
import { getBackend } from "../../../api/request-scope.ts";
import type { RouteTable } from "../../../api/route-table.ts";
import type { RepositoryQuery, RestoreQuery } from "../../../backend/volume-backups.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { writeRelatedSnapshot } from "./convert/volume-backup.ts";
import { writeStartedTransfer } from "./managed-volumes.ts";

/** Even a listing uses a secret and makes a node connect to a server. */
const administer = { action: "administer", resource: "volume" } as const;
const getBackups = (request: FastifyRequest) => getBackend(request).volumeBackups;

export function volumeBackupRoutes(routes: RouteTable, { closing }: ApiContext): void {
  routes.post(
    "/shoal/v1/volumes/:name/backup",
    { ...administer, role: "deployer" },
    async (request, reply) =>
      sendJson(reply, { JobID: await getBackups(request).backUp(pathParameter(request, "name")) }),
  );
  routes.get(
    "/shoal/v1/volumes/:name/snapshots",
    { ...administer, role: "deployer" },
    async (request, reply) => {
      const name = pathParameter(request, "name");
      const snapshots = await getBackups(request).snapshots(name, readRepositoryQuery(request));
      return sendJson(reply, snapshots.map(writeRelatedSnapshot));
    },
  );
  routes.post(
    "/shoal/v1/volumes/:name/restore",
    { ...administer, role: "deployer" },
    async (request, reply) => {
      const as = getQuery(request).get("as") || null;
      const signal = clientSignal(request, reply, closing);
      const query = {
        ...readRepositoryQuery(request),
        at: readSnapshotSelector(request),
        as,
        signal,
      };
      const started = await getBackups(request).restore(pathParameter(request, "name"), query);
      const snapshot = writeRelatedSnapshot(started.snapshot);
      return sendJson(reply, { ...writeStartedTransfer(started), Snapshot: snapshot });
    },
  );
  routes.post(
    "/shoal/v1/volumes/:name/verify",
    { ...administer, role: "deployer" },
    async (request, reply) => {
      const query = {
        at: readSnapshotSelector(request),
        signal: clientSignal(request, reply, closing),
      };
      const started = await getBackups(request).verify(pathParameter(request, "name"), query);
      return sendJson(reply, {
        JobID: started.jobId,
        Snapshot: writeRelatedSnapshot(started.snapshot),
      });
    },
  );
}

function readRepositoryQuery(request: FastifyRequest): RepositoryQuery {
  const query = getQuery(request);
  return { secret: query.get("secret") || null, node: query.get("node") || null };
}

function readSnapshotSelector(request: FastifyRequest): RestoreQuery["at"] {
  const query = getQuery(request);
  const id = query.get("snapshot");
  const untilNs = parseTimestamp("until", query.get("until"));
  if (id === "") return untilNs === null ? null : (Number(untilNs / 1_000_000n) as InstantMs);
  if (untilNs !== null) throw failure("invalid", "specify either snapshot or until, not both");
  return requireSnapshotId(id);
}

export function requireSnapshotId(id: string): string {
  if (/^[0-9a-f]{8,64}$/.test(id)) return id;
  throw failure("invalid", `invalid snapshot ID ${id}: expected 8 to 64 hexadecimal digits`);
}
