/** Routes for users, quotas and the audit log. These are Shoal extensions to the Docker API. */

import type { ApiContext } from "../../../api/context.ts";
import { GoJsonReader } from "../../../api/convert/go-json-reader.ts";
import { writeMeta } from "../../../api/convert/stored.ts";
import { formatTime, parseTimestamp } from "../../../api/convert/time.ts";
import { sendJsonList } from "../../../api/json-list.ts";
import { sendEmpty, sendJson } from "../../../api/reply.ts";
import { getQuery, pathParameter, readJson, versionParameter } from "../../../api/request.ts";
import { getBackend, getScope } from "../../../api/request-scope.ts";
import type { RouteTable } from "../../../api/route-table.ts";
import { type AuthorityStatus, auditPath } from "../../../backend/access.ts";
import { nsPerMs } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { writeIdentity } from "../../login/model/identity.ts";
import type { QuotaLimits } from "../model/quota.ts";
import {
  certificateLifetimeMsDefault,
  formatPortRange,
  parsePortRange,
  parseRole,
  stackLabel,
  type User,
  type UserSpec,
} from "../model/user.ts";

const usersPath = "/shoal/v1/users";
const authorityPath = "/shoal/v1/user-ca";
const quotasPath = "/shoal/v1/quotas";
const quotaFields = { nanoCpus: "NanoCPUs", memoryBytes: "MemoryBytes", tasks: "Tasks" } as const;

export function userRoutes(routes: RouteTable, { clock }: ApiContext): void {
  const resource = "user";
  const writeUser = (user: User) => ({
    ...writeMeta(user),
    Spec: { ...writeUserSpec(user.spec), ...(user.spec.trust && { Trust: user.spec.trust }) },
    Certificates: user.certificates
      .filter(({ expiresAt }) => expiresAt > clock.now())
      .map(({ serial, expiresAt }) => ({ Serial: serial, ExpiresAt: formatTime(expiresAt) })),
  });

  routes.get(
    "/shoal/v1/whoami",
    { action: "inspect", resource: "self", role: "viewer" },
    async (request, reply) => {
      const { principal, caller } = getScope(request);
      const name = caller.kind === "tcp" && caller.commonName ? `CN=${caller.commonName}` : "root";
      const admin: UserSpec = {
        name,
        role: "admin",
        stacks: [],
        shares: [],
        ports: [],
        grants: [],
      };
      const certificate = principal?.certificate;
      return sendJson(reply, {
        ...writeUserSpec(principal?.user.spec ?? admin),
        ...(principal?.identity && { Identity: writeIdentity(principal.identity) }),
        ...(certificate && {
          Serial: certificate.serial,
          ExpiresAt: formatTime(certificate.expiresAt),
        }),
      });
    },
  );

  routes.get(usersPath, { action: "list", resource, role: "admin" }, async (request, reply) =>
    sendJsonList(reply, await getBackend(request).users.list(), writeUser),
  );

  routes.get(
    `${usersPath}/:name`,
    { action: "inspect", resource, role: "admin" },
    async (request, reply) => {
      const { users } = getBackend(request);
      const user = await users.get(pathParameter(request, "name"));
      const Services = (await users.listServices(user.id)).map(({ name, hasRights }) => ({
        Name: name,
        HasRights: hasRights,
      }));
      const Logins = (await users.listLogins(user.id)).map((login) => ({
        ...writeIdentity(login.identity),
        Rule: login.rule,
        Serial: login.serial,
        ExpiresAt: formatTime(login.expiresAt),
      }));
      return sendJson(reply, { ...writeUser(user), Services, ...(user.spec.trust && { Logins }) });
    },
  );

  routes.post(
    `${usersPath}/create`,
    { action: "create", resource, role: "admin" },
    async (request, reply) => {
      const spec = readUserSpec(await readJson(request), "user create");
      getScope(request).audit.noteTarget(spec);
      return sendJson(reply, { ID: await getBackend(request).users.create(spec) }, 201);
    },
  );

  routes.post(
    `${usersPath}/:name/update`,
    { action: "update", resource, role: "admin" },
    async (request, reply) => {
      const spec = readUserSpec(await readJson(request), "user update");
      const version = versionParameter(getQuery(request), "user");
      await getBackend(request).users.update(pathParameter(request, "name"), version, spec);
      return sendEmpty(reply, 200);
    },
  );

  routes.post(
    `${usersPath}/:name/certificate`,
    { action: "administer", resource, role: "admin" },
    async (request, reply) => {
      const fields = GoJsonReader.root(await readJson(request), "user context", "Certificate");
      const options = {
        lifetimeMs: fields.number("ExpiresIn") / nsPerMs || certificateLifetimeMsDefault,
        csrPem: fields.text("CSR") || null,
        host: fields.text("Host") || null,
      };
      fields.rejectUnknownFields();
      const { users } = getBackend(request);
      const issued = await users.issueCertificate(pathParameter(request, "name"), options);
      const body = {
        Address: issued.address,
        Context: Buffer.from(issued.contextArchive).toString("base64"),
        Serial: issued.serial,
        ExpiresAt: formatTime(issued.expiresAt),
      };
      return sendJson(reply, body, 201);
    },
  );

  routes.post(
    `${usersPath}/:name/revoke`,
    { action: "administer", resource, role: "admin" },
    async (request, reply) => {
      const query = getQuery(request);
      const serial = query.has("serial") ? query.get("serial") : null;
      const { serials, warnings } = await getBackend(request).users.revoke(
        pathParameter(request, "name"),
        serial,
      );
      return sendJson(reply, { Serials: serials, Warnings: warnings });
    },
  );

  routes.delete(
    `${usersPath}/:name`,
    { action: "delete", resource, role: "admin" },
    async (request, reply) => {
      await getBackend(request).users.remove(pathParameter(request, "name"));
      return sendEmpty(reply, 200);
    },
  );
}

export function userAuthorityRoutes(routes: RouteTable): void {
  const administer = { action: "administer", resource: "user", role: "admin" } as const;
  const writeCertificates = (certificates: AuthorityStatus["oldCertificates"]) =>
    certificates.map(({ userName, role, serial, expiresAt }) => ({
      User: userName,
      Role: role,
      Serial: serial,
      ExpiresAt: formatTime(expiresAt),
    }));

  routes.get(authorityPath, { ...administer, action: "inspect" }, async (request, reply) => {
    const status = await getBackend(request).users.inspectAuthority();
    return sendJson(reply, {
      Certificate: status.certificatePem,
      NextCertificate: status.nextCertificatePem,
      OldCertificates: writeCertificates(status.oldCertificates),
    });
  });

  routes.post(`${authorityPath}/rotate`, administer, async (request, reply) => {
    getScope(request).audit.noteTarget({ name: "ca" });
    await getBackend(request).users.startRotation();
    return sendEmpty(reply, 200);
  });

  routes.post(`${authorityPath}/finish`, administer, async (request, reply) => {
    getScope(request).audit.noteTarget({ name: "ca" });
    const revoked = await getBackend(request).users.finishRotation(getQuery(request).flag("force"));
    return sendJson(reply, { Revoked: writeCertificates(revoked) });
  });
}

export function quotaRoutes(routes: RouteTable): void {
  const resource = "quota";
  const writeAmounts = ({ nanoCpus, memoryBytes, tasks }: QuotaLimits) => ({
    NanoCPUs: nanoCpus,
    MemoryBytes: memoryBytes,
    Tasks: tasks,
  });

  routes.get(quotasPath, { action: "list", resource, role: "viewer" }, async (request, reply) =>
    sendJsonList(reply, await getBackend(request).quotas.list(), ({ quota, usage }) => ({
      Stack: quota.stack,
      Limits: writeAmounts(quota.limits),
      Usage: writeAmounts(usage),
    })),
  );

  routes.post(
    `${quotasPath}/:name`,
    { action: "update", resource, role: "admin" },
    async (request, reply) => {
      const stack = pathParameter(request, "name");
      getScope(request).audit.noteTarget({ name: stack, labels: { [stackLabel]: stack } });
      const limits = readLimits(await readJson(request));
      return sendJson(reply, { Warnings: await getBackend(request).quotas.set(stack, limits) });
    },
  );

  routes.delete(
    `${quotasPath}/:name`,
    { action: "delete", resource, role: "admin" },
    async (request, reply) => {
      await getBackend(request).quotas.remove(pathParameter(request, "name"));
      return sendEmpty(reply, 200);
    },
  );
}

export function auditRoutes(routes: RouteTable, { clock }: ApiContext): void {
  routes.get(
    auditPath,
    { action: "list", resource: "audit", role: "admin" },
    async (request, reply) => {
      const query = getQuery(request);
      const since = new Date(
        Number((parseTimestamp("since", query.get("since"), clock.now()) ?? 0n) / 1_000_000n),
      );
      if (!(since.getUTCFullYear() <= 9_999)) {
        throw failure(
          "invalid",
          `invalid value for "since": "${query.get("since")}" is out of range`,
        );
      }
      const { Entries, ...rest } = await getBackend(request).audit.read(
        { since: since.toISOString(), user: query.get("user"), stack: query.get("stack") },
        getScope(request).caller.kind === "manager",
      );
      const start = `${JSON.stringify(rest).slice(0, -1)},"Entries":[`;
      return sendJsonList(reply, Entries, (entry) => entry, [start, "]}"]);
    },
  );
}

function readUserSpec(body: unknown, operation: string): UserSpec {
  const fields = GoJsonReader.root(body, operation, "UserSpec");
  const readList = (name: string) => [...new Set(fields.strings(name))];
  const spec = {
    name: fields.text("Name"),
    role: parseRole(fields.text("Role")),
    stacks: readList("Stacks"),
    shares: readList("Shares"),
    ports: readList("Ports").map(parsePortRange),
    grants: readList("Grants"),
    ...(fields.has("Trust") && { trust: readList("Trust") }),
  };
  fields.rejectUnknownFields();
  return spec;
}

function writeUserSpec({ name, role, stacks, shares, ports, grants }: UserSpec): object {
  return {
    Name: name,
    Role: role,
    Stacks: stacks,
    Shares: shares,
    Ports: ports.map(formatPortRange),
    Grants: grants,
  };
}

/** Reads the limits to change. An absent field keeps its limit, and -1 removes it. */
function readLimits(body: unknown): Partial<QuotaLimits> {
  const fields = GoJsonReader.root(body, "quota set", "QuotaLimits");
  const entries = Object.entries(quotaFields).flatMap(([resource, field]) => {
    const amount = fields.numberOrNull(field);
    return amount === null ? [] : [[resource, amount === -1 ? null : amount]];
  });
  fields.rejectUnknownFields();
  return Object.fromEntries(entries);
}
