/**
 * Verifies that the client sends the same requests as Docker and handles bad responses safely. Uses
 * small servers on loopback.
 */
import { createHash } from "node:crypto";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import type { ServerResponse } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Readable } from "node:stream";
import { afterEach, beforeEach, expect, test } from "vitest";
import { systemClock } from "../../io/host/system-clock.ts";
import { systemRandom } from "../../io/host/system-random.ts";
import { after, type Clock } from "../../lib/clock.ts";
import type { RegistryCredentials } from "../../model/registry.ts";
import { parseReference } from "../../specs/image/reference.ts";
import { RegistryClient } from "./client.ts";
import { inspectDistribution } from "./distribution.ts";
import { type RegistrySettings, resolveEndpoints } from "./endpoints.ts";
import { tagPagesMax } from "./limits.ts";
import { Repository } from "./repository.ts";
import { searchRegistry } from "./search.ts";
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
const basic = `Basic ${Buffer.from("ana:sesame").toString("base64")}`;
const digestOf = (bytes: Uint8Array | string) =>
  `sha256:${createHash("sha256").update(bytes).digest("hex")}`;

const layer = Buffer.from("0123456789");
const config = JSON.stringify({ os: "linux", architecture: "arm", variant: "v7" });
const type = "application/vnd.docker.distribution.manifest.v2+json";
const manifest = JSON.stringify({
  schemaVersion: 2,
  mediaType: type,
  config: { mediaType: "x", digest: digestOf(config), size: config.length },
  layers: [{ mediaType: "y", digest: digestOf(layer), size: layer.length }],
});
const layerDescriptor = { mediaType: "y", digest: digestOf(layer), size: layer.length };

let folder: string;
let settings: RegistrySettings;
let client: RegistryClient;
/** The requested delays in milliseconds. The test does not actually sleep. */
let waits: number[];
const servers: TestServer[] = [];

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), "shoal-registry-"));
  waits = [];
  open({});
});
afterEach(async () => {
  await client.close();
  for (const server of servers.splice(0)) await server.close();
  rmSync(folder, { recursive: true, force: true });
});

function open(over: Partial<RegistrySettings>): void {
  settings = {
    registryMirrors: [],
    insecureRegistries: [],
    certificatesDirectory: folder,
    ...over,
  };
  const clock: Clock = {
    now: systemClock.now,
    wakeAt(at, callback) {
      waits.push(Math.round((at - systemClock.now()) / 1000));
      return systemClock.wakeAt(after(systemClock.now(), 0), callback);
    },
  };
  const random = { ...systemRandom, below: () => 0 };
  client = new RegistryClient({ settings, environment: {}, clock, random });
}

async function serve(
  answer: (requests: RecordedRequest, response: ServerResponse) => void,
): Promise<string> {
  const server = await serveRegistry(answer);
  servers.push(server);
  return server.host;
}

/** Responds as a registry that has `a/b:1`. */
function answerAll({ path, headers }: RecordedRequest, response: ServerResponse): void {
  if (path.endsWith("/manifests/none")) {
    const errors = [{ code: "MANIFEST_UNKNOWN", message: "manifest unknown" }];
    sendJson(response, 404, { errors });
  } else if (path.includes("/manifests/")) {
    response.writeHead(200, { "content-type": type });
    response.end(manifest);
  } else if (path.endsWith(digestOf(config))) response.end(config);
  else if (path.endsWith(digestOf(layer))) {
    const from = Number(/^bytes=(\d+)-$/.exec(headers.range ?? "")?.[1] ?? 0);
    const range = `bytes ${from}-9/10`;
    response.writeHead(from > 0 ? 206 : 200, from > 0 ? { "content-range": range } : {});
    response.end(layer.subarray(from));
  } else sendJson(response, 200, {});
}

const repository = (name: string, credentials: RegistryCredentials | null = null) =>
  new Repository(client, parseReference(name), credentials);

async function textOf(bytes: AsyncIterable<Uint8Array>): Promise<string> {
  let text = "";
  for await (const chunk of bytes) text += Buffer.from(chunk).toString();
  return text;
}

test("fetches a manifest by tag, its platform, and a layer from any offset", async () => {
  const source = repository(`${await serve(answerAll)}/a/b:1`);
  const descriptor = { mediaType: type, digest: digestOf(manifest), size: manifest.length };
  const found = await source.manifest("1", signal);
  expect({ ...found, bytes: Buffer.from(found.bytes).toString() }).toEqual({
    descriptor,
    bytes: manifest,
  });
  expect(await inspectDistribution(source, "1", signal)).toEqual({
    descriptor,
    platforms: [{ os: "linux", architecture: "arm", variant: "v7" }],
  });
  expect(await textOf(await source.blob(layerDescriptor, 0, signal))).toBe("0123456789");
  expect(await textOf(await source.blob(layerDescriptor, 4, signal))).toBe("456789");
});

test.each([
  ["takes no notice of it", 200],
  ["refuses it", 416],
])("fetches a range from a server that %s", async (_what, status) => {
  const host = await serve(({ headers }, response) => {
    response.writeHead(headers.range === undefined ? 200 : status);
    response.end(status === 416 && headers.range !== undefined ? "" : layer);
  });
  const bytes = await repository(`${host}/a`).blob(layerDescriptor, 7, signal);
  expect(await textOf(bytes)).toBe("789");
});

test("reports a dropped connection as unavailable, so that the pull is retried", async () => {
  const host = await serve((_asked, response) => {
    response.writeHead(200, { "content-length": "10" });
    response.write("012", () => response.destroy());
  });
  const bytes = await repository(`${host}/a`).blob(layerDescriptor, 0, signal);
  await expect(textOf(bytes)).rejects.toMatchObject({ code: "unavailable" });
});

test("checks a tag but does not download a manifest that exists locally", async () => {
  const host = await serve(({ method }, response) => {
    response.writeHead(method === "HEAD" ? 200 : 500, {
      "docker-content-digest": digestOf(manifest),
    });
    response.end();
  });
  const kept = {
    holds: (digest: string) => digest === digestOf(manifest),
    openBlob: async () => Readable.from([Buffer.from(manifest)]),
  };
  const source = new Repository(client, parseReference(`${host}/a`), null, kept);
  expect((await source.manifest("1", signal)).descriptor.digest).toBe(digestOf(manifest));
});

test("rejects content that does not match its digest", async () => {
  const host = await serve((_asked, response) => response.end(manifest));
  const wrong = `sha256:${"0".repeat(64)}`;
  await expect(repository(`${host}/a`).manifest(wrong, signal)).rejects.toThrow(
    `manifest verification failed for digest ${wrong}`,
  );
});

test("rejects an unknown tag with Docker's message", async () => {
  const host = await serve(answerAll);
  await expect(repository(`${host}/a/b:none`).manifest("none", signal)).rejects.toMatchObject({
    code: "not-found",
    message: `manifest for ${host}/a/b:none not found: manifest unknown: manifest unknown`,
  });
});

test("reports an unreachable registry with Docker's message", async () => {
  const host = await serve(answerAll);
  await servers[0]?.close();
  servers.length = 0;
  await expect(repository(`${host}/a`).manifest("1", signal)).rejects.toMatchObject({
    code: "unavailable",
    message: `Get "http://${host}/v2/a/manifests/1": dial tcp ${host}: connect: connection refused`,
  });
});

test("requests a token once, sends the password only to the token server, and reuses the token", async () => {
  const tokens = await serve(({ headers }, response) => {
    if (headers.authorization === basic) sendJson(response, 200, { token: "T", expires_in: 300 });
    else sendJson(response, 401, { details: "incorrect username or password" });
  });
  const host = await serve((requests, response) => {
    const realm = `Bearer realm="http://${tokens}/token",service="reg"`;
    if (requests.headers.authorization === "Bearer T") answerAll(requests, response);
    else sendJson(response, 401, { errors: [] }, { "www-authenticate": realm });
  });
  const source = repository(`${host}/a/b:1`, ana);
  await source.manifest("1", signal);
  await textOf(await source.blob(layerDescriptor, 0, signal));
  const [asked, ...more] = servers[0]?.requests ?? [];
  expect(more).toEqual([]);
  expect(asked?.path).toBe("/token?service=reg&scope=repository%3Aa%2Fb%3Apull&account=ana");
  expect(servers[1]?.requests.map(({ headers }) => headers.authorization)).toEqual([
    undefined,
    "Bearer T",
    "Bearer T",
  ]);
  // Another user never gets the token obtained with the first user's password.
  const other = repository(`${host}/a/b:1`, { ...ana, password: "wrong" });
  const error = await other.manifest("1", signal).catch((thrown: Error) => thrown);
  expect(error).toMatchObject({ code: "unauthorized" });
  expect(String(error)).toContain("unauthorized: incorrect username or password");
  expect(String(error)).not.toContain("wrong");
});

test("exchanges an identity token for an access token", async () => {
  const tokens = await serve((_asked, response) => sendJson(response, 200, { access_token: "T" }));
  const host = await serve((requests, response) => {
    const realm = `Bearer realm="http://${tokens}/token",service="reg"`;
    if (requests.headers.authorization === "Bearer T") answerAll(requests, response);
    else sendJson(response, 401, {}, { "www-authenticate": realm });
  });
  await repository(`${host}/a/b:1`, { ...ana, identityToken: "I" }).manifest("1", signal);
  expect(servers[0]?.requests).toMatchObject([
    {
      method: "POST",
      body: "grant_type=refresh_token&service=reg&client_id=docker&scope=repository%3Aa%2Fb%3Apull&refresh_token=I",
    },
  ]);
});

test("does not send the password to a redirect target on another host", async () => {
  const store = await serve((_asked, response) => response.end(layer));
  const host = await serve(({ headers }, response) => {
    if (headers.authorization === basic) {
      response.writeHead(307, { location: `http://${store}/signed?secret=1` }).end();
    } else sendJson(response, 401, {}, { "www-authenticate": 'Basic realm="x"' });
  });
  const bytes = await repository(`${host}/a`, ana).blob(layerDescriptor, 0, signal);
  expect(await textOf(bytes)).toBe("0123456789");
  expect(servers[0]?.requests.map(({ headers }) => headers.authorization)).toEqual([undefined]);
});

test("stops a redirect loop", async () => {
  const host: string = await serve((_asked, response) => {
    response.writeHead(302, { location: "/again" }).end();
  });
  await expect(repository(`${host}/a`).manifest("1", signal)).rejects.toThrow("after 5 redirects");
});

test("retries after Retry-After, and treats a response without it as final", async () => {
  let busy = 2;
  const host = await serve((requests, response) => {
    if (busy-- > 0) sendJson(response, 429, {}, { "retry-after": "7" });
    else answerAll(requests, response);
  });
  await repository(`${host}/a:1`).manifest("1", signal);
  expect(waits).toEqual([7, 7]);
  const full = await serve((_asked, response) => sendJson(response, 429, {}));
  await expect(repository(`${full}/a`).manifest("1", signal)).rejects.toMatchObject({
    code: "unavailable",
  });
  expect(waits).toEqual([7, 7]);
});

test("aborting the request cancels the retry delay", async () => {
  const host = await serve((_asked, response) =>
    sendJson(response, 503, {}, { "retry-after": "50" }),
  );
  const controller = new AbortController();
  const clock: Clock = {
    now: systemClock.now,
    wakeAt: () => {
      controller.abort();
      return () => {};
    },
  };
  const own = new RegistryClient({ settings, environment: {}, clock, random: systemRandom });
  const source = new Repository(own, parseReference(`${host}/a`), null);
  await expect(source.manifest("1", controller.signal)).rejects.toMatchObject({
    name: "AbortError",
  });
  await own.close();
});

test("tries a mirror without credentials before Docker Hub, and falls back when it fails", async () => {
  const good = await serve(answerAll);
  const bad = await serve((_asked, response) => sendJson(response, 500, {}));
  open({ registryMirrors: [`http://${bad}/`, `http://${good}/prefix/`] });
  const found = await repository("busybox", ana).manifest("1", signal);
  expect(found.descriptor.digest).toBe(digestOf(manifest));
  expect(servers.map(({ requests }) => requests.map(({ path }) => path))).toEqual([
    ["/prefix/v2/library/busybox/manifests/1"],
    ["/v2/library/busybox/manifests/1"],
  ]);
});

test("a login validates the password and returns the registry's identity token", async () => {
  const host = await serve(({ headers }, response) => {
    if (headers.authorization === basic) sendJson(response, 200, {});
    else sendJson(response, 401, {}, { "www-authenticate": 'Basic realm="x"' });
  });
  expect(await client.login(host, ana, signal)).toBe("");
  await expect(client.login(host, { ...ana, password: "x" }, signal)).rejects.toMatchObject({
    code: "unauthorized",
    message: `login attempt to http://${host}/v2/ failed with status: 401 Unauthorized`,
  });
});

test("lists tags across pages", async () => {
  const host = await serve(({ path }, response) => {
    const link = '</v2/a/tags/list?last=b&n=2>; rel="next"';
    if (path.includes("last=b")) sendJson(response, 200, { tags: ["c"] });
    else sendJson(response, 200, { tags: ["a", "b"] }, { link });
  });
  expect(await repository(`${host}/a`).tags(signal)).toEqual(["a", "b", "c"]);
});

test.each([
  ["lead back to an earlier one", (count: number) => count % 2, 3],
  ["never end", (count: number) => count, tagPagesMax],
])("stops listing tags if the pages %s", async (_name, nextPage, wantedRequests) => {
  let count = 0;
  const host = await serve(({ path }, response) => {
    if (path.includes("/tags/")) count += 1;
    const link = `</v2/a/tags/list?last=${nextPage(count)}>; rel="next"`;
    sendJson(response, 200, { tags: [] }, { link });
  });
  await expect(repository(`${host}/a`).tags(signal)).rejects.toThrow(
    `listing the tags of ${host}/a: the registry's list has not ended after ${wantedRequests} pages; pull the tags by name`,
  );
  expect(count).toBe(wantedRequests);
});

test("searches a registry's catalog", async () => {
  const host = await serve((_asked, response) =>
    sendJson(response, 200, { repositories: ["x/redis", "nginx"] }),
  );
  const found = await searchRegistry(client, `${host}/redis`, 5, null, signal);
  expect(found.map(({ name }) => name)).toEqual([`${host}/x/redis`]);
});

test("rejects schema 1 manifests and artifacts that are not images", async () => {
  const bodies = [{ schemaVersion: 1 }, { mediaType: "application/x" }, { schemaVersion: 2 }, []];
  const host = await serve(({ path }, response) =>
    sendJson(response, 200, bodies[Number(path.split("/").at(-1))]),
  );
  const expected = ["schema 1 are not", "unsupported media type", "neither", "not an object"];
  for (const [at, message] of expected.entries()) {
    await expect(repository(`${host}/a`).manifest(String(at), signal)).rejects.toThrow(message);
  }
});

test("loads certificates from a host's directory, and rejects an incomplete key pair", async () => {
  const directory = join(folder, "reg.example:5000");
  mkdirSync(directory);
  writeFileSync(join(directory, "ca.crt"), "CA");
  writeFileSync(join(directory, "me.cert"), "CERT");
  await expect(resolveEndpoints("reg.example:5000", settings)).rejects.toThrow(
    "missing key me.key for client certificate me.cert. CA certificates must use the extension .crt",
  );
  writeFileSync(join(directory, "me.key"), "KEY");
  const insecure = { ...settings, insecureRegistries: ["reg.example:5000"] };
  const tls = { authorities: ["CA"], certificate: "CERT", key: "KEY", verify: false };
  expect(await resolveEndpoints("reg.example:5000", insecure)).toEqual([
    { base: "https://reg.example:5000", isMirror: false, tls },
    { base: "http://reg.example:5000", isMirror: false, tls },
  ]);
});
