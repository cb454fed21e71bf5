/** Routes for the issuers of ID tokens. These are Shoal extensions to the Docker API. */
import { GoJsonReader } from "../../../api/convert/go-json-reader.ts";
import { writeMeta } from "../../../api/convert/stored.ts";
import { sendEmpty, sendJson } from "../../../api/reply.ts";
import { getQuery, pathParameter, readJson, versionParameter } from "../../../api/request.ts";
import { getBackend, getScope } from "../../../api/request-scope.ts";
import type { RouteTable } from "../../../api/route-table.ts";
import type { IssuerStatus } from "../../../backend/issuers.ts";
import { failure } from "../../../lib/errors.ts";
import type { IssuerSpec } from "../model/issuer.ts";
import { type IssuerJson, issuersPath } from "../model/issuer-json.ts";

export function issuerRoutes(routes: RouteTable): void {
  const forAdmins = { resource: "issuer", role: "admin" } as const;

  routes.get(issuersPath, { ...forAdmins, action: "list" }, async (request, reply) =>
    sendJson(reply, (await getBackend(request).issuers.list()).map(writeIssuer)),
  );

  routes.post(
    `${issuersPath}/create`,
    { ...forAdmins, action: "create" },
    async (request, reply) => {
      const spec = readSpec(await readJson(request), "issuer add");
      getScope(request).audit.noteTarget(spec);
      return sendJson(reply, { ID: await getBackend(request).issuers.create(spec) }, 201);
    },
  );

  routes.post(
    `${issuersPath}/:name/update`,
    { ...forAdmins, action: "update" },
    async (request, reply) => {
      const spec = readSpec(await readJson(request), "issuer update");
      if (spec.name !== pathParameter(request, "name")) {
        throw failure("invalid", "renaming issuers is not supported");
      }
      await getBackend(request).issuers.update(versionParameter(getQuery(request), "issuer"), spec);
      return sendEmpty(reply, 200);
    },
  );

  routes.delete(
    `${issuersPath}/:name`,
    { ...forAdmins, action: "delete" },
    async (request, reply) => {
      await getBackend(request).issuers.remove(pathParameter(request, "name"));
      return sendEmpty(reply, 200);
    },
  );
}

function readSpec(body: unknown, operation: string): IssuerSpec {
  const fields = GoJsonReader.root(body, operation, "IssuerSpec");
  const [name, url, caPem] = [fields.text("Name"), fields.text("URL"), fields.text("CA") || null];
  const client = {
    id: fields.text("ClientID"),
    secretName: fields.text("Secret") || null,
    scopes: [...new Set(fields.strings("Scopes"))],
  };
  fields.rejectUnknownFields();
  if (client.id === "" && (client.secretName !== null || client.scopes.length > 0)) {
    throw failure(
      "invalid",
      "--secret and --scope need --client-id, because they are for the logins of people",
    );
  }
  return { name, url, caPem, client: client.id === "" ? null : client };
}

function writeIssuer({ issuer, ...status }: IssuerStatus): IssuerJson {
  const { name, url, caPem, client } = issuer.spec;
  return {
    ...(writeMeta(issuer) as Pick<IssuerJson, "ID" | "Version">),
    Spec: {
      Name: name,
      URL: url,
      ClientID: client?.id ?? "",
      Secret: client?.secretName ?? "",
      Scopes: client?.scopes ?? [],
      CA: caPem ?? "",
    },
    Claims: issuer.claimNames ?? [],
    Users: status.users,
    Services: status.services,
    Audience: client?.id ?? status.audience,
    CAFingerprint: status.caFingerprint ?? "",
    RedirectURI: (client && status.redirectUri) ?? "",
  };
}
