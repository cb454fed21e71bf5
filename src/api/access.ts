/** The access rules of the API: which caller may perform which operation. */
import type { Backend } from "../backend/backend.ts";
import type { Action, Caller, Resource } from "../backend/requests.ts";
import { failure } from "../lib/errors.ts";
import type { RouteDeclaration } from "./route-table.ts";

export interface AccessRequest {
  readonly caller: Caller;
  /** The method and path, for error messages. */
  readonly description: string;
  /** Null if no route matches the request. */
  readonly operation: RouteDeclaration | null;
  /** The name or ID in the path, or an empty string if the operation has no single target. */
  readonly reference: string;
}

/** The operations that the dashboard's page needs. They exclude the node's containers, images and volumes. */
const dashboardActions: Readonly<Partial<Record<Resource, readonly Action[]>>> = {
  swarm: ["watch"],
  event: ["watch"],
  stack: ["simulate"],
  node: ["inspect", "update"],
  service: ["list", "inspect", "logs", "create", "update", "delete"],
  task: ["list", "logs"],
  network: ["list", "inspect", "create"],
  secret: ["list", "create", "update"],
  config: ["list", "create", "update"],
  registry: ["resolve"],
};

/** Rejects with the error for the client if the request is not allowed. */
export async function authorize(
  request: AccessRequest,
  backend: Pick<Backend, "containers">,
): Promise<void> {
  const { caller, description, operation } = request;
  switch (caller.kind) {
    case "unix-socket":
    case "tcp":
      // As with dockerd, the socket's file mode or the client certificate grants full access.
      return;
    case "dashboard":
      if (operation && dashboardActions[operation.resource]?.includes(operation.action)) return;
      throw failure("not-found", `no such route in the dashboard: ${description}`);
    case "manager":
      return await authorizeManager(request, backend);
  }
}

/** A manager may read the load of the nodes, and use forwarded routes on the containers of tasks. */
async function authorizeManager(
  { description, operation, reference }: AccessRequest,
  { containers }: Pick<Backend, "containers">,
): Promise<void> {
  if (operation?.resource === "node" && operation.action === "stats") return;
  if (operation?.forwarded !== true) {
    throw failure(
      "forbidden",
      `${description}: a manager may not send this request to another node`,
    );
  }
  const containerId =
    operation.resource === "exec" ? (await containers.execs.get(reference)).containerId : reference;
  const { labels } = await containers.get(containerId);
  if (labels["com.docker.swarm.task.id"] === undefined) {
    throw failure(
      "forbidden",
      `container ${reference} does not belong to a service; run the command on its node`,
    );
  }
}
