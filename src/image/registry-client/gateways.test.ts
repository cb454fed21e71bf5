/**
 * Verifies that gateways, hidden repositories and mirrors get the authorization that they need, and
 * that no other host gets a password. Uses mock servers on loopback.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import type { ServerResponse } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { systemClock } from "../../io/host/system-clock.ts";
import { systemRandom } from "../../io/host/system-random.ts";
import type { RegistryCredentials } from "../../model/registry.ts";
import { parseReference } from "../../specs/image/reference.ts";
import { RegistryClient } from "./client.ts";
import { Repository } from "./repository.ts";
import {
  type RecordedRequest,
  sendJson,
  serveRegistry,
  type TestServer,
} from "./testing/server.ts";

const { signal } = new AbortController();
const ana: RegistryCredentials = {
  username: "ana",
  password: "sesame",
  identityToken: "",
  registryToken: "",
  serverAddress: "",
};
const basic = (login: string) => `Basic ${Buffer.from(login).toString("base64")}`;
const manifest = { schemaVersion: 2, layers: [] };

let directory: string;
let client: RegistryClient;
let mirrors: string[];
let warnings: object[];
const servers: TestServer[] = [];

beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), "shoal-gateways-"));
  mirrors = [];
  warnings = [];
  client = new RegistryClient({
    settings: {
      registryMirrors: mirrors,
      insecureRegistries: [],
      certificatesDirectory: directory,
    },
    environment: {},
    clock: systemClock,
    random: systemRandom,
    log: { info: () => {}, warn: (fields) => warnings.push(fields) },
  });
});
afterEach(async () => {
  await client.close();
  for (const server of servers.splice(0)) await server.close();
  rmSync(directory, { recursive: true });
});

async function serve(answer: (requests: RecordedRequest, response: ServerResponse) => void) {
  const server = await serveRegistry(answer);
  servers.push(server);
  return server;
}

/** Starts a registry that is its own token server. */
function serveWithTokens(): Promise<TestServer> {
  return serve(({ path, headers }, response) => {
    const challenge = { "www-authenticate": `Bearer realm="http://${headers.host}/token"` };
    if (path.startsWith("/token")) sendJson(response, 200, { token: "T", refresh_token: "R" });
    else if (headers.authorization === "Bearer T") sendJson(response, 200, manifest);
    else sendJson(response, 401, {}, challenge);
  });
}

function redirect(response: ServerResponse, { host }: TestServer, path: string): void {
  response.writeHead(302, { location: `http://${host}${path}` }).end();
}

const pull = (name: string, credentials: RegistryCredentials | null) =>
  new Repository(client, parseReference(name), credentials).manifest("1", signal);
const authorizationsAt = ({ requests }: TestServer, prefix = "/") =>
  requests
    .filter(({ path }) => path.startsWith(prefix))
    .map(({ headers }) => headers.authorization);

test.each([
  ["an anonymous pull", null, undefined],
  ["a pull with a login", ana, basic("ana:sesame")],
])("%s through a gateway gets one token, which the gateway never sees", async (_, login, sent) => {
  const registry = await serveWithTokens();
  const gateway = await serve(({ path }, response) => redirect(response, registry, path));
  await pull(`${gateway.host}/a`, login);
  await pull(`${gateway.host}/a`, login);
  expect(authorizationsAt(registry, "/token")).toEqual([sent]);
  expect(authorizationsAt(gateway).filter(Boolean)).toEqual([]);
});

test("a login through a gateway returns the registry's identity token", async () => {
  const registry = await serveWithTokens();
  const gateway = await serve(({ path }, response) => redirect(response, registry, path));
  expect(await client.login(gateway.host, ana, signal)).toBe("R");
});

test("a challenge from a storage host results in an anonymous token request", async () => {
  const storage = await serveWithTokens();
  const registry = await serve(({ path, headers }, response) => {
    if (headers.authorization === basic("ana:sesame")) redirect(response, storage, path);
    else sendJson(response, 401, {}, { "www-authenticate": 'Basic realm="x"' });
  });
  await pull(`${registry.host}/a`, ana);
  expect(authorizationsAt(storage)).toEqual([undefined, undefined, "Bearer T"]);
});

test.each([403, 404])(
  "finds a repository that returns %i to anonymous requests after a login",
  async (status) => {
    const registry = await serve(({ path, headers }, response) => {
      const isAllowed = headers.authorization === basic("ana:sesame") && path.startsWith("/v2/a/");
      if (isAllowed) sendJson(response, 200, manifest);
      else if (path === "/v2/") sendJson(response, 401, {}, { "www-authenticate": "Basic" });
      else sendJson(response, status, {});
    });
    await pull(`${registry.host}/a`, ana);
    await expect(pull(`${registry.host}/a`, null)).rejects.toMatchObject({ code: "not-found" });
    await expect(pull(`${registry.host}/b`, ana)).rejects.toMatchObject({ code: "not-found" });
  },
);

test("sends a mirror its own credentials, and logs why a mirror without them is skipped", async () => {
  const locked = await serve(({ headers }, response) => {
    if (headers.authorization === basic("node:a:b")) sendJson(response, 200, manifest);
    else sendJson(response, 401, {}, { "www-authenticate": 'Basic realm="x"' });
  });
  const open = await serve((_asked, response) => sendJson(response, 200, manifest));
  mirrors.push(`http://${locked.host}`, `http://${open.host}`);
  await pull("busybox", ana);
  expect(warnings).toMatchObject([
    {
      mirror: `http://${locked.host}`,
      error: expect.stringContaining("no basic auth credentials"),
    },
  ]);
  mkdirSync(join(directory, locked.host));
  writeFileSync(join(directory, locked.host, "credentials"), "node:a:b\n");
  await pull("busybox", ana);
  expect(authorizationsAt(locked)).toEqual([undefined, undefined, basic("node:a:b")]);
  expect(open.requests).toHaveLength(1);
});
