/** The access rules of the API: which caller may perform which operation. */

import type { DiscoverySource, Route, RouteDeclaration } from "../../../api/route-table.ts";
import type { Backend } from "../../../backend/backend.ts";
import type { Action, Caller, Principal, Resource } from "../../../backend/requests.ts";
import { assert } from "../../../lib/assert.ts";
import { failure } from "../../../lib/errors.ts";
import {
  AccessDenied,
  denyGrant,
  discoveryUser,
  hasGrant,
  hasRole,
  requireRole,
  type UserSpec,
} from "../model/user.ts";
import { describeOperation } from "./describe-operation.ts";

export interface AccessRequest {
  readonly caller: Caller;
  /** The authenticated user, if the caller acts as one. */
  readonly principal: Principal | null;
  /** The method and path, for error messages. */
  readonly description: string;
  /** Null if no route matches the request. */
  readonly operation: (RouteDeclaration & Partial<Pick<Route, "method" | "path">>) | null;
  /** The name or ID in the path, or an empty string if the operation has no single target. */
  readonly reference: string;
}

/** The operations that the dashboard's page needs. It reaches images and standalone containers only through a named node. */
const dashboardActions: Readonly<Partial<Record<Resource, readonly Action[]>>> = {
  self: ["inspect"],
  swarm: ["watch"],
  event: ["watch"],
  stack: ["list", "simulate", "inspect", "logs", "update"],
  node: ["inspect", "simulate", "update"],
  service: ["list", "inspect", "simulate", "logs", "create", "update", "delete"],
  task: ["list", "logs", "stats"],
  container: ["exec"],
  exec: ["exec", "attach", "inspect"],
  network: ["list", "inspect", "create", "delete"],
  secret: ["list", "create", "update", "delete"],
  config: ["list", "create", "update", "delete"],
  volume: ["export"],
  registry: ["resolve"],
  user: ["list", "create", "delete"],
  quota: ["list", "update", "delete"],
  audit: ["list"],
  log: ["logs", "list"],
  alert: ["list"],
  silence: ["list", "create", "delete"],
  receiver: ["list", "administer"],
};
/** Other routes with the same operations issue certificates or delete data, which the page never does. */
const dashboardRoutes: ReadonlySet<string> = new Set([
  "GET /shoal/v1/http/logs",
  "GET /shoal/v1/nodes/df",
  "GET /shoal/v1/nodes/paths",
  "GET /shoal/v1/reboots",
  "GET /shoal/v1/users/:name",
  "POST /shoal/v1/users/:name/revoke",
  "GET /shoal/v1/volumes/:name",
  "GET /shoal/v1/volumes/:name/move",
  "GET /shoal/v1/volumes/:name/snapshots",
  "POST /shoal/v1/volumes/:name/backup",
  "POST /shoal/v1/volumes/:name/cancel",
  "POST /shoal/v1/volumes/:name/move",
  "POST /shoal/v1/volumes/:name/restore",
]);

/** Rejects with the error for the client if the request is not allowed. */
export async function authorize(
  request: AccessRequest,
  backend: Pick<Backend, "containers">,
): Promise<void> {
  const { caller, principal, operation, description } = request;
  if (caller.kind === "local-discovery") return authorizeDiscovery(request, "node");
  if (principal?.user === discoveryUser) return authorizeDiscovery(request, "manager");
  // The user's backend checks the objects and specs of a request, once they are parsed.
  if (principal !== null) {
    hideLookup(principal.user.spec, request);
    const attempt =
      operation === null ? `send the unknown request ${description}` : describeOperation(operation);
    requireRole(principal.user.spec, operation?.role ?? "admin", attempt);
    if (operation?.grant && !hasGrant(principal.user.spec, operation.grant)) {
      throw denyGrant(principal.user.spec, operation.grant, attempt);
    }
  }
  switch (caller.kind) {
    case "unix-socket":
    case "tcp":
      // As with dockerd, the socket's file mode or the client certificate grants full access.
      return;
    case "user":
    case "task":
      assert(principal !== null, "a user has been authenticated");
      return;
    case "dashboard":
      return await authorizeDashboard(request, backend);
    case "manager":
      return await authorizeManager(request, backend);
  }
}

/**
 * Answers a lookup with "not found" if the user's role sees no object of that kind. `docker inspect`
 * tries one kind after another, and it stops at any other error.
 */
function hideLookup(user: UserSpec, { operation, description }: AccessRequest): void {
  const name = /^GET \/(?:containers|images|plugins)\/(.+)\/json$/.exec(description)?.[1];
  if (name === undefined || operation === null) return;
  const { resource, role, grant } = operation;
  if (hasRole(user, role)) {
    if (grant === undefined || hasGrant(user, grant)) return;
    const reason = `inspecting ${resource}s requires the grant ${grant}`;
    throw failure("not-found", `No such ${resource}: ${name} for user ${user.name}: ${reason}`);
  }
  throw failure(
    "not-found",
    `No such ${resource}: ${name} for user ${user.name}: inspecting ${resource}s requires the role ${role}, and the user's role is ${user.role}`,
  );
}

async function authorizeDashboard(
  { description, operation, reference }: AccessRequest,
  { containers }: Pick<Backend, "containers">,
): Promise<void> {
  if (operation?.method === "GET" && operation.path?.startsWith("/shoal/v1/metrics/")) return;
  if (operation?.onNamedNode) return;
  if (dashboardRoutes.has(`${operation?.method} ${operation?.path}`)) return;
  if (!operation || !dashboardActions[operation.resource]?.includes(operation.action)) {
    throw failure("not-found", `no such route in the dashboard: ${description}`);
  }
  if (operation.resource !== "container") return;
  // A container on another node can be found only through its task.
  const local = await containers.get(reference).catch(() => null);
  if (local !== null && local.labels["com.docker.swarm.task.id"] === undefined) {
    throw failure("not-found", `No such container: ${reference}`);
  }
}

function authorizeDiscovery(
  { operation, description }: AccessRequest,
  source: DiscoverySource,
): void {
  if (operation?.discovery === source || operation?.discovery === "both") return;
  // The reader configures a program, so the request is named too.
  const attempt = operation === null ? "" : `, which would ${describeOperation(operation)}`;
  throw new AccessDenied(
    "forbidden",
    "label shoal.api",
    `permission denied: the label shoal.api=discover does not allow ${description}${attempt}; use shoal.api=user:NAME to give the task a user's rights`,
  );
}

/** A manager may read node load, HTTP traffic, task usage, task events and the audit log, and use the routes of a named node with their execs, and forwarded routes on the containers of tasks. */
async function authorizeManager(
  { description, operation, reference }: AccessRequest,
  { containers }: Pick<Backend, "containers">,
): Promise<void> {
  if (operation?.resource === "node" && ["stats", "diagnose"].includes(operation.action)) return;
  if (operation?.resource === "dashboard" && operation.action === "stats") return;
  if (operation?.resource === "http" && operation.action === "stats") return;
  if (operation?.resource === "service" && operation.action === "stats") return;
  if (operation?.resource === "audit") return;
  if (operation?.onNamedNode || operation?.resource === "exec") return;
  if (operation?.forwarded !== true) {
    throw failure(
      "forbidden",
      `${description}: a manager may not send this request to another node`,
    );
  }
  const { labels } = await containers.get(reference);
  if (labels["com.docker.swarm.task.id"] === undefined) {
    throw failure(
      "forbidden",
      `container ${reference} does not belong to a service; run the command on its node`,
    );
  }
}
