/**
 * Routes the container requests of users who are limited to some stacks. Other nodes trust whatever
 * a manager forwards, so the manager resolves the container and rebuilds the request first.
 */
import type { IncomingMessage } from "node:http";
import { getReference, type RouteMatch } from "../../../api/route-table.ts";
import type { TaskContainerProxy } from "../../../api/task-container-proxy.ts";
import { withoutVersion } from "../../../api/version.ts";
import type { ServerBackend } from "../../../backend/backend.ts";
import type { ExecRequest } from "../../../backend/containers.ts";
import { failure } from "../../../lib/errors.ts";
import { deny, notFoundError, type User } from "../model/user.ts";

/** The number of execs whose owner is remembered. The oldest entry is evicted first. */
const execsMax = 10_000;
/** The headers that a forwarded request keeps. */
const forwardedHeaders: readonly string[] = [
  "host",
  "user-agent",
  "accept",
  "content-type",
  "content-length",
];

export class UserContainers {
  readonly #backend: Pick<ServerBackend, "access" | "containers">;
  readonly #proxy: TaskContainerProxy;
  readonly #execs = new Map<string, { readonly userId: string; readonly containerId: string }>();

  constructor(backend: Pick<ServerBackend, "access" | "containers">, proxy: TaskContainerProxy) {
    this.#backend = backend;
    this.#proxy = proxy;
  }

  /**
   * Checks the request, and rewrites its URL to the full ID of the container or exec, so that no
   * node can resolve the reference differently. Returns that ID.
   */
  admit(request: IncomingMessage, match: RouteMatch, user: User, isUpgrade: boolean): string {
    const { route } = match;
    const reference = getReference(match);
    const isInteractive = route.role === "deployer";
    const container = route.resource === "exec" ? this.#findExec(reference, user) : reference;
    const { access } = this.#backend;
    const { containerId } = access.findTaskContainer(user.spec, container, isInteractive);
    const id = route.resource === "exec" ? reference : containerId;
    const url = request.url ?? "/";
    const version = url.slice(0, url.length - withoutVersion(url).length);
    const query = url.includes("?") ? url.slice(url.indexOf("?")) : "";
    const params: RouteMatch["params"] = { ...match.params, id };
    const path = route.path.replace(/:(\w+)/g, (_, name) => encodeURIComponent(params[name] ?? ""));
    request.url = version + path + query;
    // The node must not be able to read any of the client's bytes as a second request.
    const hasStrayBody =
      ["GET", "HEAD"].includes(route.method) && "transfer-encoding" in request.headers;
    if (hasStrayBody || (isUpgrade && route.upgrade === undefined)) {
      throw failure("invalid", `${route.method} ${route.path} accepts no upgrade and no such body`);
    }
    if (isUpgrade) {
      const kept = forwardedHeaders.flatMap((name) => {
        const value = request.headers[name];
        return typeof value === "string" ? [name, value] : [];
      });
      request.rawHeaders = ["Connection", "Upgrade", "Upgrade", "tcp", ...kept];
    }
    return id;
  }

  /** Creates an exec from the parsed request, on whichever node runs the container. */
  async createExec(user: User, containerId: string, exec: ExecRequest): Promise<string> {
    if (exec.privileged) {
      throw deny(user.spec, "role admin", "run a privileged exec: this requires the role admin");
    }
    const target = await this.#proxy.locate({ action: "exec", resource: "container" }, containerId);
    const id =
      target?.node == null
        ? await this.#backend.containers.execs.create(containerId, exec)
        : await this.#proxy.createExec(target.node, containerId, writeExecRequest(exec));
    this.#execs.set(id, { userId: user.id, containerId });
    const [oldest] = this.#execs.keys();
    if (this.#execs.size > execsMax && oldest !== undefined) this.#execs.delete(oldest);
    return id;
  }

  /** Returns the container of an exec that this user created through this manager. */
  #findExec(id: string, user: User): string {
    const exec = this.#execs.get(id);
    if (exec?.userId === user.id) return exec.containerId;
    throw notFoundError(user.spec, `No such exec instance: ${id}`, true);
  }
}

function writeExecRequest(exec: ExecRequest): object {
  return {
    Cmd: exec.command,
    Tty: exec.terminal,
    ...(exec.size !== null && { ConsoleSize: [exec.size.rows, exec.size.columns] }),
    Env: exec.env,
    WorkingDir: exec.workingDir,
    User: exec.user,
    DetachKeys: exec.detachKeys,
    AttachStdin: exec.stdin,
    AttachStdout: exec.stdout,
    AttachStderr: exec.stderr,
  };
}
