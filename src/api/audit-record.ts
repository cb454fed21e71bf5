/** Collects the audit entry of one request, and writes it at most once. */

import type { IncomingMessage, ServerResponse } from "node:http";
import type { RowChange } from "../backend/access.ts";
import type { ServerBackend } from "../backend/backend.ts";
import { type Caller, getCredential, type Principal } from "../backend/requests.ts";
import type { AuditEntry, AuditNotes } from "../features/access/model/audit.ts";
import { AccessDenied, discoveryUser, getStack } from "../features/access/model/user.ts";
import { writeIdentity } from "../features/login/model/identity.ts";
import type { Clock } from "../lib/clock.ts";
import { httpStatusForCode } from "../lib/errors.ts";
import type { Labels } from "../model/stored.ts";
import { listChangedFields, ObjectChanges } from "./audit-changes.ts";
import { parseQuery } from "./request.ts";
import { getReference, type RouteMatch } from "./route-table.ts";

/** The maximum length of a text that a client chooses. */
const textLengthMax = 256;
/** The maximum number of changed objects, and of stacks, that one entry lists. */
const changesMax = 500;
/** The time for which a connection's further requests with a refused certificate are not recorded. */
const repeatedFailureMs = 10_000;
/** The time after a refused ping in which the same caller's requests count as the same command. */
const afterPingMs = 2_000;
/** The time that a handler has to finish after its client has disconnected. */
const abandonedRequestMs = 60_000;
/** The query parameters that name the target of `/commit`, `/images/get` and the create routes. */
const targetParameters = ["container", "names", "fromImage", "name", "t"];

/** The last recorded authentication failure of each connection, and the last refused ping of each log. */
const authenticationFailures = new WeakMap<object, { readonly key: string; readonly at: number }>();

const objectNameHeader = "shoal-object";

/** Names the object of a forwarded request for the manager that audits it, which knows only its ID. */
export function setObjectName(response: ServerResponse, name: string): void {
  response.setHeader(objectNameHeader, encodeURI(name.slice(0, textLengthMax)));
}

interface Target {
  readonly name: string;
  readonly stack: string;
}

export interface AuditedRequest {
  readonly request: IncomingMessage;
  readonly path: string;
  readonly match: RouteMatch | null;
  readonly caller: Caller;
}

export class AuditRecord implements AuditNotes {
  /** True if the request is audited even if it is allowed. Refusals are always audited. */
  readonly isRequired: boolean;
  principal: Principal | null = null;
  /** The full ID of the task container that the request has been resolved to. */
  containerId: string | null = null;
  readonly #audited: AuditedRequest;
  readonly #backend: Pick<ServerBackend, "audit" | "access">;
  readonly #clock: Pick<Clock, "now">;
  #target: Target | null = null;
  #file: Pick<AuditEntry, "Path" | "Snapshot"> = {};
  #change: RowChange | null = null;
  readonly #objects = new ObjectChanges();
  readonly #stacks = new Set<string>();
  #hasFailed = false;
  #missing: string | null = null;
  #isFinished = false;

  constructor(
    audited: AuditedRequest,
    backend: Pick<ServerBackend, "audit" | "access">,
    clock: Pick<Clock, "now">,
  ) {
    this.#audited = audited;
    this.#backend = backend;
    this.#clock = clock;
    this.isRequired = isAlwaysAudited(audited);
  }

  /** Names the object of a request whose path does not. */
  noteTarget({ name, labels = {} }: { readonly name: string; readonly labels?: Labels }): void {
    this.#target = { name, stack: getStack(labels) ?? "" };
  }

  /** `changes` are the rows of one commit, beginning with the one that it is about. */
  noteChanges(changes: readonly RowChange[]): void {
    this.#change ??= changes[0] ?? null;
    for (const change of changes) this.#objects.add(change);
    this.noteStacks(changes.flatMap((change) => describeRow(change)?.stack ?? []));
  }

  /** Names the services of a request, which may belong to several stacks. */
  noteServices(references: readonly string[]): void {
    const services = references.map((name) => this.#backend.access.describe("service", name));
    this.noteStacks(services.flatMap((service) => service?.stack ?? []));
  }

  /** Names the images that a request writes. The first one is its object. */
  noteImages(names: readonly string[]): void {
    const images = names
      .slice(0, changesMax)
      .map((name) => this.#backend.access.describe("image", name) ?? { name, stack: "" });
    this.#target = images[0] ?? null;
    this.noteStacks(images.map(({ stack }) => stack));
  }

  /** Returns the record of one of the operations that the request's stream carries. */
  forOperation(): AuditRecord {
    const record = new AuditRecord(this.#audited, this.#backend, this.#clock);
    record.principal = this.principal;
    return record;
  }

  noteStacks(stacks: Iterable<string>): void {
    for (const stack of stacks) if (stack !== "") this.#stacks.add(stack.slice(0, textLengthMax));
  }

  noteFile(path: string, snapshot: string | null): void {
    this.#file = {
      Path: path.slice(0, textLengthMax),
      ...(snapshot !== null && { Snapshot: snapshot }),
    };
  }

  noteFailure(): void {
    this.#hasFailed = true;
  }

  noteError(error: unknown): void {
    if (!(error instanceof AccessDenied)) return;
    this.#missing = error.missing;
    if (!this.isRequired) this.finish(httpStatusForCode(error.code));
  }

  /** Writes the entry when the response starts, because a stream may stay open for days. */
  finishWith(response: ServerResponse): void {
    if (!this.isRequired) return;
    const writeHead = response.writeHead.bind(response) as (...args: unknown[]) => ServerResponse;
    response.writeHead = (status: number, ...rest: unknown[]) => {
      const name = this.#audited.match?.route.onNamedNode && response.getHeader(objectNameHeader);
      if (typeof name === "string") this.#target = { ...this.#findTarget(), name };
      this.finish(status);
      return writeHead(status, ...rest);
    };
    response.once("close", () => {
      if (!this.#isFinished) setTimeout(() => this.finish("unknown"), abandonedRequestMs).unref();
    });
  }

  /** Writes the entry, unless the request is an allowed read. */
  finish(status: number | "stream" | "unknown"): void {
    if (this.#isFinished || (!this.isRequired && this.#missing === null)) return;
    this.#isFinished = true;
    if (status === 401 && this.#isRepeatedFailure()) return;
    const { request, path, match, caller } = this.#audited;
    const { name, stack } = this.#findTarget();
    this.noteStacks([stack]);
    const stacks = [...this.#stacks].sort().slice(0, changesMax);
    const isStack = match?.route.resource === "stack";
    const { before = null, after = null, table = "" } = (isStack ? null : this.#change) ?? {};
    const changes = this.#objects.list();
    const listsChanges = isStack || changes.some((change) => change.Object !== name);
    // A removed network keeps its row until its last task has stopped.
    const isUpdate = before !== null && after !== null && request.method !== "DELETE";
    this.#backend.audit.write({
      Time: new Date(this.#clock.now()).toISOString(),
      ...describeCaller(caller, this.principal),
      ...this.#describeTask(),
      Request: `${request.method} ${path.slice(0, textLengthMax)}`,
      Verb: match === null ? "unknown" : getVerb(match, request.url ?? ""),
      Kind: match?.route.resource ?? "",
      Object: name.slice(0, textLengthMax),
      ...this.#file,
      Stack: (stack || (stacks.length === 1 ? (stacks[0] ?? "") : "")).slice(0, textLengthMax),
      ...(stacks.length > 1 && { Stacks: stacks }),
      Result: this.#getResult(status),
      ...(typeof status === "number" && { Status: status }),
      ...(this.#missing !== null && { Missing: this.#missing }),
      ...(after !== null && { Version: after.meta.version }),
      ...(isUpdate && { Changed: listChangedFields(table, before, after) }),
      ...(listsChanges && changes.length > 0 && { Changes: changes.slice(0, changesMax) }),
      ...(changes.length > changesMax && { OmittedChanges: changes.length - changesMax }),
    });
  }

  /** The Docker CLI sends several requests for one command, even after its certificate was refused. */
  #isRepeatedFailure(): boolean {
    const { request, caller } = this.#audited;
    const [now, key] = [this.#clock.now(), JSON.stringify([caller, this.#missing])];
    const follows = (scope: object, intervalMs: number) => {
      const last = authenticationFailures.get(scope);
      return last?.key === key && Math.abs(now - last.at) < intervalMs;
    };
    if (follows(request.socket, repeatedFailureMs)) return true;
    // Some clients begin a command with a ping, and open another connection for its requests.
    const isPing = this.#audited.path === "/_ping";
    if (!isPing && follows(this.#backend.audit, afterPingMs)) return true;
    authenticationFailures.set(request.socket, { key, at: now });
    if (isPing) authenticationFailures.set(this.#backend.audit, { key, at: now });
    return false;
  }

  /** Returns the fields that identify a task which sent the request through its socket. */
  #describeTask(): Partial<Pick<AuditEntry, "User" | "Source" | "Via">> {
    const { caller } = this.#audited;
    if (caller.kind !== "task" && caller.kind !== "local-discovery") return {};
    const { taskId } = caller.kind === "task" ? caller.credential : caller;
    return {
      ...(caller.kind === "local-discovery" && { User: discoveryUser.spec.name }),
      Source: this.#backend.access.describe("task", taskId)?.name ?? taskId.slice(0, textLengthMax),
      Via: "task",
    };
  }

  #getResult(status: number | "stream" | "unknown"): AuditEntry["Result"] {
    if (this.#missing !== null) return "denied";
    if (this.#hasFailed) return "failed";
    if (status === "unknown") return this.#change === null ? "unknown" : "allowed";
    return status === "stream" || status < 400 ? "allowed" : "failed";
  }

  #findTarget(): Target {
    // A deployment writes many rows, and the first one need not name the stack.
    if (this.#target !== null && this.#audited.match?.route.resource === "stack")
      return this.#target;
    const changed = this.#change && describeRow(this.#change);
    if (changed !== null) return changed;
    if (this.#target !== null) return this.#target;
    const { request, match, caller } = this.#audited;
    if (match === null) return { name: "", stack: "" };
    const query = parseQuery(request.url ?? "");
    const reference =
      getReference(match) || targetParameters.flatMap((name) => query.all(name))[0] || "";
    // A lookup can scan all tasks, which an unauthenticated client must not be able to cause.
    const isAuthenticated = this.principal !== null || getCredential(caller) === null;
    const { resource } = match.route;
    // The name of a standalone container, such as `db`, can also be the prefix of a container ID.
    const isAmbiguous = resource === "container" && !/\.|^[0-9a-f]{12}/.test(reference);
    const lookup = this.containerId ?? (isAmbiguous ? "" : reference);
    const described = isAuthenticated ? this.#backend.access.describe(resource, lookup) : null;
    return described ?? { name: reference, stack: "" };
  }
}

/** Returns the object that a changed row stands for, or null if the row does not name it. */
function describeRow({ before, after }: RowChange): Target | null {
  const row: {
    id: string;
    spec?: { name: string; labels?: Labels };
    name?: string;
    host?: string;
    stack?: string | undefined;
  } | null = before ?? after;
  if (row?.spec?.name) return { name: row.spec.name, stack: getStack(row.spec.labels ?? {}) ?? "" };
  if (row?.stack === undefined) return null;
  // A volume has a name, and a registry login has a host. A quota is named after its stack.
  return { name: row.name ?? row.host ?? row.stack, stack: row.stack };
}

/** Returns whether the request changes something, or reads logs, files or keys. */
function isAlwaysAudited({ match, caller, path }: AuditedRequest): boolean {
  // The manager that forwarded a request has audited it.
  if (match === null || caller.kind === "manager") return false;
  const { method, action, resource } = match.route;
  // An exec is audited when it is created. Resizing a terminal changes nothing.
  if (resource === "exec" || match.route.path.endsWith("/resize")) return false;
  if (method === "HEAD" || method === "OPTIONS") return false;
  if (method !== "GET") return action !== "simulate" && action !== "watch";
  // `GET /images/*` serves inspect, history and save.
  if (resource === "image") return path.endsWith("/get");
  return ["logs", "export", "attach", "administer"].includes(action);
}

/** Returns the route's action, or a more specific verb if the route serves several. */
function getVerb({ route, params }: RouteMatch, url: string): string {
  if (route.path === "/images/*" && route.method === "POST") {
    return params["*"]?.endsWith("/push") ? "push" : "tag";
  }
  if (route.path === "/commit") return "commit";
  if (route.path.endsWith("/:name/build")) return "build";
  if (route.resource === "service" && parseQuery(url).get("rollback") === "previous") {
    return "rollback";
  }
  const isRollout =
    route.action === "update" && /^\/shoal\/v1\/(services|stacks)\//.test(route.path);
  const isNamedByPath = isRollout || route.action === "control" || route.action === "administer";
  const lastSegment = route.path.slice(route.path.lastIndexOf("/") + 1);
  return isNamedByPath && /^[\w-]+$/.test(lastSegment) ? lastSegment : route.action;
}

function describeCaller(
  caller: Caller,
  principal: Principal | null,
): Pick<AuditEntry, "User" | "Identity" | "Serial" | "Source" | "Via"> {
  const credential = getCredential(caller);
  const certificate = credential?.kind === "certificate" ? credential : null;
  const serial = principal?.certificate?.serial ?? certificate?.serial;
  const adminName = caller.kind === "tcp" && caller.commonName ? `CN=${caller.commonName}` : "root";
  return {
    User:
      principal?.user.spec.name ??
      certificate?.userName ??
      (credential === null ? adminName : "anonymous"),
    ...(principal?.identity && { Identity: writeIdentity(principal.identity) }),
    ...(serial !== undefined && { Serial: serial }),
    Source: "address" in caller ? caller.address : "unix",
    Via: caller.kind,
  };
}
