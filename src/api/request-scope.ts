/** The state that the entry establishes for a request, and that route handlers read. */

import type { IncomingMessage } from "node:http";
import type { FastifyRequest } from "fastify";
import type { RegistryToken } from "../backend/access.ts";
import type { Backend } from "../backend/backend.ts";
import type { ExecRequest } from "../backend/containers.ts";
import type { Caller, Principal } from "../backend/requests.ts";
import type { UserSpec } from "../features/access/model/user.ts";
import { present } from "../lib/assert.ts";
import type { AuditRecord } from "./audit-record.ts";

export interface RequestScope {
  readonly caller: Caller;
  /** Null unless the caller is a user. */
  readonly principal: Principal | null;
  /** The backend as the caller sees it. */
  readonly backend: Backend;
  readonly audit: AuditRecord;
  /** Returns the user's password for the built-in registry. It is absent unless the caller is a user. */
  readonly issueRegistryToken?: () => RegistryToken | null;
  /** Checks and creates a restricted user's exec on the container's node. Returns its ID. */
  readonly createExec?: (exec: ExecRequest) => Promise<string>;
}

const scopes = new WeakMap<IncomingMessage, RequestScope>();

export function setScope(request: IncomingMessage, scope: RequestScope): void {
  scopes.set(request, scope);
}

export function getScope({ raw }: Pick<FastifyRequest, "raw">): RequestScope {
  return present(scopes.get(raw), "the scope of a request that has passed the entry");
}

/** Returns the backend that filters reads and checks writes for the request's caller. */
export function getBackend(request: Pick<FastifyRequest, "raw">): Backend {
  return getScope(request).backend;
}

/** Returns undefined if the caller is not a user, or the request was refused at the entry. */
export function findUser({ raw }: Pick<FastifyRequest, "raw">): UserSpec | undefined {
  return scopes.get(raw)?.principal?.user.spec;
}

/** Records the error of a route handler for the audit log. */
export function noteError({ raw }: Pick<FastifyRequest, "raw">, error: unknown): void {
  scopes.get(raw)?.audit.noteError(error);
}
