/** The routes for the swarm's scheduled backups, and those with which `shoal swarm create` restores one. */
import type { ApiContext } from "../../../api/context.ts";
import { clientSignal, sendJson } from "../../../api/reply.ts";
import { readJson } from "../../../api/request.ts";
import { getBackend } from "../../../api/request-scope.ts";
import type { RouteTable } from "../../../api/route-table.ts";
import { failure } from "../../../lib/errors.ts";
import { isPlannedImage, isRestorePlan } from "../model/plan.ts";
import { swarmBackupsApiPath, swarmRestoreApiPath } from "../model/status.ts";

const inspect = { action: "inspect", resource: "swarm", role: "admin" } as const;
const administer = { ...inspect, action: "administer" } as const;

export function swarmBackupRoutes(routes: RouteTable, { closing }: ApiContext): void {
  routes.get(swarmBackupsApiPath, inspect, async (request, reply) =>
    sendJson(reply, await getBackend(request).swarmBackups.status()),
  );
  routes.post(swarmBackupsApiPath, administer, async (request, reply) =>
    sendJson(reply, { ID: await getBackend(request).swarmBackups.backUp() }),
  );
  routes.get(swarmRestoreApiPath, inspect, async (request, reply) =>
    sendJson(reply, await getBackend(request).swarmBackups.restoreStatus()),
  );
  routes.post(`${swarmRestoreApiPath}/images`, administer, async (request, reply) => {
    const { File, Image } = toFields(await readJson(request));
    if (typeof File !== "string" || !isPlannedImage(Image)) throw invalidBody("File and Image");
    const signal = clientSignal(request, reply, closing);
    await getBackend(request).swarmBackups.loadImage(File, Image, signal);
    return sendJson(reply, {});
  });
  routes.post(swarmRestoreApiPath, administer, async (request, reply) => {
    const { File, Plan, AdvertiseAddr } = toFields(await readJson(request));
    if (typeof File !== "string" || typeof AdvertiseAddr !== "string" || !isRestorePlan(Plan)) {
      throw invalidBody("File, Plan and AdvertiseAddr");
    }
    const addresses = { listenAddress: "", advertiseAddress: AdvertiseAddr, dataPathAddress: "" };
    const signal = clientSignal(request, reply, closing);
    await getBackend(request).swarmBackups.beginRestore(File, Plan, addresses, signal);
    return sendJson(reply, {});
  });
  routes.post(`${swarmRestoreApiPath}/continue`, administer, async (request, reply) => {
    await getBackend(request).swarmBackups.continueRestore();
    return sendJson(reply, {});
  });
}

function toFields(body: unknown): Readonly<Record<string, unknown>> {
  return typeof body === "object" && body !== null ? (body as Record<string, unknown>) : {};
}

function invalidBody(fields: string): Error {
  return failure(
    "invalid",
    `restoring the swarm: the request needs valid values for ${fields}; use "shoal swarm create --restore"`,
  );
}
