/**
 * Tests the responses for pull, push, login, search and digest pinning of services. Sends requests
 * over a real socket.
 */
import { afterEach, beforeEach, expect, test } from "vitest";
import { serve, type TestServer } from "../testing/serve.ts";

let served: TestServer;
beforeEach(async () => {
  served = await serve();
});
afterEach(() => served.close());

const auth = { username: "ana", password: "sesame", serveraddress: "reg:5000" };
const header = Buffer.from(JSON.stringify(auth)).toString("base64url");
const credentials = {
  username: "ana",
  password: "sesame",
  identityToken: "",
  registryToken: "",
  serverAddress: "reg:5000",
};
const ask = (method: string, path: string, authorization: string) =>
  served.raw(
    `${method} ${path} HTTP/1.1\r\nHost: x\r\nX-Registry-Auth: ${authorization}\r\nConnection: close\r\n\r\n`,
  );

test("a pull streams progress in the format that the Docker CLI expects", async () => {
  const answer = await ask("POST", "/v1.50/images/create?fromImage=x&tag=latest", header);
  expect(answer).toContain('{"status":"Pulling from library/x","progressDetail":{},"id":"latest"}');
  expect(answer).toContain('"progressDetail":{"current":500000,"total":2000000}');
  expect(answer).toContain(`"progress":"[${"=".repeat(12)}>${" ".repeat(38)}]    500kB/2MB"`);
  expect(answer).toContain('{"status":"Status: Downloaded"}');
  const request = { name: "x", tag: "latest", platform: null, credentials };
  expect(served.state.calls).toEqual([{ name: "registry.pull", value: request }]);
});

test("an error before any output sets the HTTP status, and a later one is sent in the stream", async () => {
  const refused = await served.call("POST", "/images/create?fromImage=unknown&tag=1");
  expect(refused.status).toBe(404);
  expect(refused.json()).toMatchObject({ message: "pull access denied for unknown" });
  const half = await served.call("POST", "/images/create?fromImage=half&tag=1");
  expect(half.status).toBe(200);
  expect(half.text).toContain(
    '{"errorDetail":{"message":"unexpected EOF"},"error":"unexpected EOF"}',
  );
});

test.each(["e30=", "rubbish!", "bnVsbA"])("%s contains no credentials", async (authorization) => {
  await ask("POST", "/images/create?fromImage=x&tag=latest", authorization);
  expect(served.state.calls).toMatchObject([{ value: { credentials: null } }]);
});

test("resolves an image name to its digest, so that a service can be pinned", async () => {
  const answer = await served.call("GET", "/v1.50/distribution/127.0.0.1:5000/a/web:1/json");
  expect(answer.json()).toEqual({
    Descriptor: {
      mediaType: "application/x",
      digest: expect.stringMatching(/^sha256:/),
      size: 7,
    },
    Platforms: [
      { architecture: "amd64", os: "linux" },
      { architecture: "arm", os: "linux", variant: "v7" },
    ],
  });
  expect((await served.call("GET", "/distribution/unknown/json")).status).toBe(404);
});

test.each([
  ["built/json?local=1", 200],
  ["pulled/json?local=1", 404],
  ["pulled/json?local=any", 200],
  ["a/web/json?local=any", 404],
  ["built/json?local=yes", 400],
])("looks up %s without a registry", async (path, status) => {
  expect((await served.call("GET", `/distribution/${path}`)).status).toBe(status);
});

test("logs in to a registry", async () => {
  const answer = await served.call("POST", "/auth", auth);
  expect(answer.json()).toEqual({ IdentityToken: "", Status: "Login Succeeded" });
  expect(served.state.calls).toEqual([{ name: "registry.login", value: credentials }]);
  expect((await served.call("POST", "/auth", {})).status).toBe(400);
});

test("applies the filters of a search", async () => {
  const filters = encodeURIComponent(JSON.stringify({ stars: ["3"], "is-official": ["true"] }));
  const answer = await served.call("GET", `/images/search?term=redis&filters=${filters}`);
  expect(answer.json()).toEqual([
    {
      star_count: 13_000,
      is_official: true,
      name: "redis",
      is_automated: false,
      description: "A store",
    },
  ]);
  expect(served.state.calls).toEqual([
    { name: "registry.search", value: { term: "redis", limit: 25 } },
  ]);
  expect((await served.call("GET", "/images/search?term=redis&limit=101")).status).toBe(400);
});

test("a service stores its registry credentials but never returns them", async () => {
  const body = JSON.stringify({
    Name: "web",
    TaskTemplate: { ContainerSpec: { Image: "reg:5000/a" } },
  });
  const answer = await served.raw(
    `POST /services/create HTTP/1.1\r\nHost: x\r\nX-Registry-Auth: ${header}\r\nContent-Type: application/json\r\nContent-Length: ${body.length}\r\nConnection: close\r\n\r\n${body}`,
  );
  expect(answer).toContain("201 Created");
  const [created] = served.state.calls;
  expect(created).toMatchObject({
    name: "services.create",
    value: { task: { container: { registryAuth: header } } },
  });
  const [service] = served.state.services;
  if (service === undefined) throw new Error("no service");
  served.state.services = [{ ...service, spec: (created as { value: typeof service.spec }).value }];
  expect((await served.call("GET", "/services")).text).toContain("reg:5000/a");
  expect((await served.call("GET", "/services")).text).not.toContain(header);
  const refused = await served.call("POST", "/services/web/update?version=12&registryAuthFrom=x", {
    Name: "web",
    TaskTemplate: { ContainerSpec: { Image: "a" } },
  });
  expect(refused.text).toContain("unsupported registryAuthFrom value");
});

test("a push streams progress and reports the digest for signing", async () => {
  const answer = await ask("POST", "/v1.50/images/reg:5000/a/b/push?tag=v1", header);
  expect(answer).toContain('{"status":"The push refers to repository [reg:5000/a/b]"}');
  expect(answer).toContain(`"aux":{"Tag":"v1","Digest":"sha256:${"5".repeat(64)}","Size":528}`);
  const request = { name: "reg:5000/a/b", tag: "v1", credentials };
  expect(served.state.calls).toEqual([{ name: "registry.push", value: request }]);
  const refused = await served.call("POST", "/images/none/push");
  expect(refused.text).toContain('"error":"An image does not exist locally with the tag: none"');
});

test("a push for a specific platform requires a tag", async () => {
  const answer = await served.call("POST", "/images/a/push?platform=linux/arm64");
  expect([answer.status, answer.text]).toEqual([400, expect.stringContaining("all tags")]);
});
