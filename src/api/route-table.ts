/**
 * The API's route table. Each route declares its operation and role, so that a request can be authorized and
 * forwarded before its handler runs.
 */
import type { FastifyInstance, RouteHandlerMethod } from "fastify";
import createRouter from "find-my-way";
import type { Operation } from "../backend/requests.ts";
import type { Role } from "../features/access/model/user.ts";
import type { Takeover } from "./api-request.ts";
import { pathParameterLengthMax } from "./limits.ts";
import type { UpgradeHandler } from "./upgrades.ts";
import { withoutVersion } from "./version.ts";

export type Method = "GET" | "HEAD" | "POST" | "PUT" | "DELETE" | "OPTIONS";

/** The daemon that has a route's data: a manager, the task's own node, or both. */
export type DiscoverySource = "manager" | "node" | "both";

export interface RouteDeclaration extends Operation {
  /** The lowest role that may call the route. The caller's backend then checks each object. */
  readonly role: Role;
  /** The grant that a user who is not an admin also needs. */
  readonly grant?: "build";
  /** Opens the route to tasks with `shoal.api=discover`, and names the daemon that serves them. */
  readonly discovery?: DiscoverySource;
  /**
   * If the container belongs to a task, a manager forwards the request to the node that runs it.
   */
  readonly forwarded?: true;
  /** A manager forwards the request to the node that the path parameter `node` names. */
  readonly onNamedNode?: true;
}

export interface Route extends RouteDeclaration {
  readonly method: Method;
  /** The path pattern without the API version, such as `/services/:id`. */
  readonly path: string;
  /** Handles a request that asks for a connection upgrade. Without it, the request is handled as plain HTTP. */
  readonly upgrade?: UpgradeHandler;
  /** The route takes over the connection even if the request does not ask for an upgrade. */
  readonly isStream?: true;
}

export interface RouteMatch {
  readonly route: Route;
  /** The decoded path parameters. */
  readonly params: Readonly<Record<string, string | undefined>>;
}

/** Returns the name or ID in the path, or an empty string if the route has no single target. */
export function getReference({ params }: RouteMatch): string {
  return params["id"] ?? params["name"] ?? params["*"] ?? "";
}

/** Returns when the route takes over its connection, or undefined if it never does. */
export function getTakeover(match: RouteMatch | null): Takeover | undefined {
  if (match?.route.upgrade === undefined) return undefined;
  return match.route.isStream ? "always" : "on-upgrade";
}

/** The table and Fastify use the same router with these options, so both choose the same route. */
export const routerOptions: { maxParamLength: number; ignoreTrailingSlash: boolean } = {
  maxParamLength: pathParameterLengthMax,
  ignoreTrailingSlash: true,
};

export class RouteTable {
  readonly #app: FastifyInstance;
  readonly #router = createRouter(routerOptions);
  readonly #routes: Route[] = [];

  constructor(app: FastifyInstance) {
    this.#app = app;
  }

  add(route: Route, handler: RouteHandlerMethod): void {
    this.#routes.push(route);
    // Fastify calls the handler. This router only finds the declaration.
    this.#router.on(route.method, route.path, () => {}, route);
    this.#app.route({ method: route.method, url: route.path, handler });
  }

  get(path: string, declaration: RouteDeclaration, handler: RouteHandlerMethod): void {
    this.add({ method: "GET", path, ...declaration }, handler);
  }

  head(path: string, declaration: RouteDeclaration, handler: RouteHandlerMethod): void {
    this.add({ method: "HEAD", path, ...declaration }, handler);
  }

  post(path: string, declaration: RouteDeclaration, handler: RouteHandlerMethod): void {
    this.add({ method: "POST", path, ...declaration }, handler);
  }

  put(path: string, declaration: RouteDeclaration, handler: RouteHandlerMethod): void {
    this.add({ method: "PUT", path, ...declaration }, handler);
  }

  delete(path: string, declaration: RouteDeclaration, handler: RouteHandlerMethod): void {
    this.add({ method: "DELETE", path, ...declaration }, handler);
  }

  list(): readonly Route[] {
    return this.#routes;
  }

  /** Returns null for an unknown route, and for a URL with invalid escapes. */
  match(method = "GET", url = "/"): RouteMatch | null {
    const found = this.#router.find(method as Method, withoutVersion(url));
    return found === null ? null : { route: found.store as Route, params: found.params };
  }
}
