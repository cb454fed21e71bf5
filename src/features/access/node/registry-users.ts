/** Admits the swarm's users to the built-in registry, and audits their requests. */

import type { IncomingMessage, ServerResponse } from "node:http";
import type { AccessBackend, AuditBackend } from "../../../backend/access.ts";
import type { Principal } from "../../../backend/requests.ts";
import type { Repositories } from "../../../image/registry-server/repositories.ts";
import {
  type RegistryUser,
  type RegistryUsers,
  readBasicAuthorization,
} from "../../../image/registry-server/users.ts";
import { withRoomChecks } from "../../../image/store/guarded-archive.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { View } from "../../../store/types.ts";
import { writeIdentity } from "../../login/model/identity.ts";
import { type ImageHost, requireRoom, requireShare } from "../backend/image-host.ts";
import { isRegistryToken } from "../backend/registry-tokens.ts";
import { explainForeignName, listNamedStacks, requireBuildGrant } from "../control/image-names.ts";
import { AccessDenied, deny, hasRole, ownsStack, requireRole } from "../model/user.ts";

/** The maximum length of a path in the audit log. */
const pathLengthMax = 512;
/** A repository has no host, so any name stands for the registry's. */
const anyHost = "registry.invalid";

export interface RegistryUserOptions {
  readonly access: Pick<AccessBackend<unknown>, "authenticateRegistryToken" | "watch">;
  readonly audit: Pick<AuditBackend, "write">;
  readonly host: Pick<ImageHost, "readSpace">;
  readonly repositories: Pick<Repositories, "all">;
  /** Returns null on a node that is not a manager, which authenticates no user. */
  readonly view: () => View | null;
  readonly clock: Pick<Clock, "now">;
}

/** What a request's audit entry needs to know. */
interface Notes {
  principal: Principal | null;
  repository: string;
  missing: string | null;
}

export function createRegistryUsers(options: RegistryUserOptions): RegistryUsers {
  const { access } = options;
  return {
    async authenticate(request, response) {
      const [name, password] = readBasicAuthorization(request.headers.authorization);
      if (!isRegistryToken(password)) return null;
      const notes: Notes = { principal: null, repository: "", missing: null };
      const source = request.socket.remoteAddress ?? "proxy";
      response.once("close", () => writeEntry(options, request, response, source, notes));
      const noteRefusal = (error: unknown): never => {
        if (error instanceof AccessDenied) notes.missing = error.missing;
        throw error;
      };
      const principal = await access.authenticateRegistryToken(name, password).catch(noteRefusal);
      notes.principal = principal;
      if (!response.closed) {
        response.once(
          "close",
          access.watch(principal, () => response.destroy()),
        );
      }
      const user = toRegistryUser(options, principal, request.method ?? "GET");
      return {
        ...user,
        admit(repository) {
          notes.repository = repository;
          return user.admit(repository).catch(noteRefusal);
        },
      };
    },
  };
}

function toRegistryUser(
  { host, repositories, view }: RegistryUserOptions,
  { user: { spec: user } }: Principal,
  method: string,
): RegistryUser {
  if (hasRole(user, "admin")) {
    return { mayRead: () => true, admit: async () => {}, limitUpload: (bytes) => bytes };
  }
  const mayRead = (repository: string) =>
    hasRole(user, "deployer") && ownsStack(user, listStacks(view(), repository).at(-1));
  const measure = () => {
    const own = repositories.all().filter(({ name, isCopy }) => !isCopy && mayRead(name));
    const parts = own.flatMap(({ blobs, manifests }) => [...blobs.values(), ...manifests.values()]);
    const sizes = new Map(parts.map(({ sha256, size }) => [sha256, size]));
    return [...sizes.values()].reduce((sum, size) => sum + size, 0);
  };
  return {
    mayRead,
    async admit(repository) {
      requireRole(user, "deployer", "use the built-in registry");
      const isRead = method === "GET" || method === "HEAD";
      if (!isRead) requireBuildGrant(user, "push or remove images");
      if (!mayRead(repository)) {
        const reason = explainForeignName(user, listStacks(view(), repository));
        throw deny(user, "stack", `use the repository ${repository}: ${reason}`);
      }
      if (method !== "POST" && method !== "PUT") return;
      await requireShare(
        host,
        user,
        measure(),
        async () => "remove some with `skopeo delete`, which frees their space a day later",
      );
    },
    limitUpload: (bytes) => withRoomChecks(bytes, (needed) => requireRoom(host, needed)),
  };
}

/** Lists the stacks that the name of a repository can stand for. It belongs to the last one. */
function listStacks(view: View | null, repository: string): readonly string[] {
  return view === null ? [] : listNamedStacks(view, `${anyHost}/${repository}`, [anyHost]);
}

/** Records refusals, and the requests that push, pull or remove a manifest. Blobs are only its parts. */
function writeEntry(
  { audit, clock, view }: RegistryUserOptions,
  { method = "GET", url = "" }: IncomingMessage,
  { statusCode, headersSent }: ServerResponse,
  source: string,
  { principal, repository, missing }: Notes,
): void {
  const path = url.split("?")[0]?.slice(0, pathLengthMax) ?? "";
  const isRecorded = /\/manifests\/[^/]+$/.test(path) ? method !== "HEAD" : method === "DELETE";
  if (missing === null && !isRecorded) return;
  const outcome = statusCode < 400 ? "allowed" : "failed";
  audit.write({
    Time: new Date(clock.now()).toISOString(),
    User: principal?.user.spec.name ?? "anonymous",
    ...(principal?.identity && { Identity: writeIdentity(principal.identity) }),
    ...(principal?.certificate && { Serial: principal.certificate.serial }),
    Source: source,
    Via: "registry",
    Request: `${method} ${path}`,
    Verb: method === "DELETE" ? "delete" : ["GET", "HEAD"].includes(method) ? "pull" : "push",
    Kind: "image",
    Object: repository,
    Stack: (repository && listStacks(view(), repository).at(-1)) ?? "",
    Result: missing !== null ? "denied" : headersSent ? outcome : "unknown",
    ...(headersSent && { Status: statusCode }),
    ...(missing !== null && { Missing: missing }),
  });
}
