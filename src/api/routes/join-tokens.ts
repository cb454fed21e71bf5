/** Routes for user-created join tokens. These are Shoal extensions to the Docker API. */

import { after, corrected, type InstantMs, nsPerMs } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";
import { type JoinToken, tokenInvalidReason } from "../../model/join-token.ts";
import type { ApiContext } from "../context.ts";
import { GoJsonReader } from "../convert/go-json-reader.ts";
import { readAvailability } from "../convert/node.ts";
import { formatTime } from "../convert/time.ts";
import { sendEmpty, sendJson } from "../reply.ts";
import { pathParameter, readJson } from "../request.ts";
import { getBackend } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";

export function joinTokenRoutes(routes: RouteTable, { clock }: ApiContext): void {
  const now = () => corrected(clock).now();
  routes.get(
    "/shoal/v1/swarm/join-tokens",
    { action: "list", resource: "join-token", role: "admin" },
    async (request, reply) => {
      const tokens = await getBackend(request).swarm.joinTokens();
      return sendJson(
        reply,
        tokens.map((token) => writeToken(token, now())),
      );
    },
  );

  routes.post(
    "/shoal/v1/swarm/join-tokens/create",
    { action: "create", resource: "join-token", role: "admin" },
    async (request, reply) => {
      const fields = GoJsonReader.root(await readJson(request), "join-token create", "JoinToken");
      const role = fields.text("Role");
      if (role !== "worker" && role !== "manager") throw failure("invalid", `unknown role ${role}`);
      const ttlNs = fields.number("ExpiresIn");
      const availability = fields.text("Availability");
      const spec = {
        role,
        expiresAt: ttlNs === 0 ? null : after(now(), ttlNs / nsPerMs),
        usesMax: fields.number("Uses") || null,
        labels: fields.textMap("Labels"),
        availability: availability === "" ? null : readAvailability(availability),
      } as const;
      fields.rejectUnknownFields();
      const created = await getBackend(request).swarm.createJoinToken(spec);
      // The token value is revealed only in this response.
      return sendJson(reply, { ...writeToken(created, now()), Token: created.token }, 201);
    },
  );

  routes.delete(
    "/shoal/v1/swarm/join-tokens/:id",
    { action: "delete", resource: "join-token", role: "admin" },
    async (request, reply) => {
      await getBackend(request).swarm.removeJoinToken(pathParameter(request, "id"));
      return sendEmpty(reply, 200);
    },
  );
}

function writeToken(token: JoinToken, now: InstantMs): object {
  return {
    ID: token.id,
    Role: token.role,
    CreatedAt: formatTime(token.createdAt),
    ExpiresAt: token.expiresAt === null ? null : formatTime(token.expiresAt),
    Uses: token.uses,
    UsesMax: token.usesMax,
    Labels: token.labels,
    Availability: token.availability,
    State: tokenInvalidReason(token, now) ?? "usable",
  };
}
