/** Routes for the registry logins that the swarm stores. No response contains a password. */

import type { RegistryBackend } from "../../backend/registry.ts";
import { stackLabel } from "../../features/access/model/user.ts";
import { command, say } from "../../lib/advice.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import type { RegistryLoginSpec } from "../../model/registry-login.ts";
import { GoJsonReader } from "../convert/go-json-reader.ts";
import { formatTime } from "../convert/time.ts";
import { sendJsonList } from "../json-list.ts";
import { sendEmpty, sendJson } from "../reply.ts";
import { getQuery, pathParameter, readJson } from "../request.ts";
import { getBackend, getScope } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";

const loginsPath = "/shoal/v1/registry-logins";
/** The time that the registry has to confirm a new login. */
const verifyTimeoutMs = 5_000;

export function registryLoginRoutes(routes: RouteTable): void {
  const resource = "registry";

  routes.post(
    "/shoal/v1/registry-token",
    { action: "login", resource, role: "deployer" },
    async (request, reply) => {
      const { principal, audit, issueRegistryToken } = getScope(request);
      const issued = issueRegistryToken?.();
      if (!principal || !issued) {
        throw failure(
          "failed-precondition",
          say`cannot create a token for the built-in registry: a token stands for a user's certificate, and this connection has none; use a context from ${command("user context", null, { rest: [{ placeholder: "NAME" }] })}`,
        );
      }
      const Username = principal.user.spec.name;
      audit.noteTarget({ name: Username });
      return sendJson(reply, {
        Username,
        Token: issued.token,
        ExpiresAt: formatTime(issued.expiresAt),
      });
    },
  );

  routes.get(loginsPath, { action: "list", resource, role: "deployer" }, async (request, reply) =>
    sendJsonList(reply, await getBackend(request).registryLogins.list(), (login) => ({
      Host: login.host,
      Stack: login.stack,
      Username: login.source.kind === "password" ? login.source.username : "",
      Program: login.source.kind === "program" ? login.source.program : "",
      UpdatedAt: formatTime(login.meta.updatedAt),
    })),
  );

  routes.post(
    loginsPath,
    { action: "login", resource, role: "deployer" },
    async (request, reply) => {
      const { registryLogins, registry } = getBackend(request);
      const spec = readLogin(await readJson(request));
      // An invalid address can contain a password before an at sign.
      const name = spec.host.slice(spec.host.lastIndexOf("@") + 1);
      getScope(request).audit.noteTarget({ name, labels: { [stackLabel]: spec.stack } });
      const { host, warnings } = await registryLogins.set(spec);
      const problems = await verifyLogin(registry, { ...spec, host });
      return sendJson(reply, { Host: host, Warnings: [...problems, ...warnings] });
    },
  );

  routes.delete(
    `${loginsPath}/:name`,
    { action: "delete", resource, role: "deployer" },
    async (request, reply) => {
      const [name, stack] = [pathParameter(request, "name"), getQuery(request).get("stack")];
      getScope(request).audit.noteTarget({ name, labels: { [stackLabel]: stack } });
      await getBackend(request).registryLogins.remove(name, stack);
      return sendEmpty(reply, 200);
    },
  );
}

function readLogin(body: unknown): RegistryLoginSpec {
  const fields = GoJsonReader.root(body, "registry login", "RegistryLogin");
  const scope = { host: fields.text("Host"), stack: fields.text("Stack") };
  const [username, password] = [fields.text("Username"), fields.text("Password")];
  const program = fields.text("Program").replace(/^docker-credential-(?=.)/, "");
  fields.rejectUnknownFields();
  if (program === "") return { ...scope, source: { kind: "password", username, password } };
  if (username === "" && password === "") return { ...scope, source: { kind: "program", program } };
  throw failure(
    "invalid",
    "invalid registry login: specify either a program, or a user name and a password",
  );
}

/**
 * Returns a warning if the login does not work from this manager. It is stored anyway, because the
 * registry may be reachable only from workers, or its password may be about to change.
 */
async function verifyLogin(
  registry: RegistryBackend,
  login: RegistryLoginSpec,
): Promise<readonly string[]> {
  try {
    await registry.verifyLogin(login, AbortSignal.timeout(verifyTimeoutMs));
    return [];
  } catch (error) {
    return [
      `the login was stored, but this manager could not log in with it: ${errorMessage(error)}`,
    ];
  }
}
