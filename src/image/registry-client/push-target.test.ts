/**
 * Verifies that an interrupted upload is resumed if the registry tracks its progress. Uses a small
 * registry on loopback that drops connections.
 */
import { createHash, randomBytes } from "node:crypto";
import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { afterEach, beforeEach, expect, test } from "vitest";
import { systemClock } from "../../io/host/system-clock.ts";
import { systemRandom } from "../../io/host/system-random.ts";
import { parseReference } from "../../specs/image/reference.ts";
import { RegistryClient } from "./client.ts";
import { PushTarget } from "./push-target.ts";

const { signal } = new AbortController();
const blob = randomBytes(300_000);
const digest = `sha256:${createHash("sha256").update(blob).digest("hex")}`;
const descriptor = { mediaType: "x", digest, size: blob.byteLength };

let client: RegistryClient;
let server: Server;
let host: string;
let received: Buffer;
/** For each upcoming upload, the number of bytes after which the connection is dropped. */
let cuts: number[];
let asked: string[];

beforeEach(async () => {
  received = Buffer.alloc(0);
  cuts = [];
  asked = [];
  server = createServer((request, response) => {
    const { method = "", url = "", headers } = request;
    asked.push(`${method} ${headers["content-range"] ?? ""}`.trim());
    if (method === "POST") {
      return void response.writeHead(202, { location: `${url}one?state=1` }).end();
    }
    if (method === "GET") {
      const range = `0-${Math.max(received.byteLength - 1, 0)}`;
      return void response.writeHead(204, { range, location: `${url}&again` }).end();
    }
    const cut = cuts.shift() ?? Number.POSITIVE_INFINITY;
    const start = received.byteLength;
    request.on("error", () => {});
    request.on("data", (chunk: Buffer) => {
      received = Buffer.concat([received, chunk]).subarray(0, start + cut);
      if (received.byteLength === start + cut) request.socket.destroy();
    });
    request.on("end", () => response.writeHead(201).end());
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  host = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  client = new RegistryClient({
    settings: { registryMirrors: [], insecureRegistries: [], certificatesDirectory: "/none" },
    environment: {},
    clock: systemClock,
    random: systemRandom,
  });
});
afterEach(async () => {
  await client.close();
  server.closeAllConnections();
  server.close();
});

test("resumes an interrupted upload at the first missing byte", async () => {
  cuts = [100_000];
  const target = new PushTarget(client, parseReference(`${host}/a/b:1`), null);
  const upload = await target.begin(digest, null, signal);
  const open = async (offset: number) =>
    (async function* () {
      yield blob.subarray(offset);
    })();
  const send = async () => await upload?.send(descriptor, open, () => {}, signal);
  await expect(send()).rejects.toMatchObject({ code: "unavailable" });
  await send();
  expect(received.equals(blob)).toBe(true);
  expect(asked).toEqual(["POST", "PUT", "GET", "PUT 100000-299999"]);
});

test("rejects a plain HTTP upload location on another host", async () => {
  server.removeAllListeners("request");
  server.on("request", (_request, response) =>
    response.writeHead(202, { location: "http://registry.example/v2/x" }).end(),
  );
  const target = new PushTarget(client, parseReference(`${host}/a/b:1`), null);
  await expect(target.begin(digest, null, signal)).rejects.toThrow(
    "refusing to upload over plain HTTP",
  );
});
