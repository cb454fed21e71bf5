/**
 * Verifies the client against a real registry: Debian's docker-registry on loopback, with and
 * without a password.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { systemClock } from "../../io/host/system-clock.ts";
import { systemRandom } from "../../io/host/system-random.ts";
import type { RegistryCredentials } from "../../model/registry.ts";
import { parseReference } from "../../specs/image/reference.ts";
import { computeDigest } from "../store/content/content-store.ts";
import { RegistryClient } from "./client.ts";
import { inspectDistribution } from "./distribution.ts";
import { Repository } from "./repository.ts";
import {
  type DebianRegistry,
  hasDebianRegistry,
  startDebianRegistry,
} from "./testing/debian-registry.ts";

const { signal } = new AbortController();
const ana: RegistryCredentials = {
  username: "shoal",
  password: "sesame",
  identityToken: "",
  registryToken: "",
  serverAddress: "",
};
/** The bcrypt hash of `sesame`. */
const passwords = "shoal:$2b$05$abcdefghijklmnopqrstuuKcS.CYWVYVaLiiCKrrc0A5s3mGesJ9O\n";
const layer = Buffer.from("0123456789".repeat(10_000));
const config = Buffer.from('{"os":"linux","architecture":"amd64"}');
const type = "application/vnd.docker.distribution.manifest.v2+json";
const blobOf = (bytes: Uint8Array) => ({
  mediaType: "application/octet-stream",
  digest: computeDigest(bytes),
  size: bytes.length,
});
const manifest = Buffer.from(
  JSON.stringify({
    schemaVersion: 2,
    mediaType: type,
    config: blobOf(config),
    layers: [blobOf(layer)],
  }),
);

let folder: string;
let client: RegistryClient;
let open: string;
let closed: string;
const registries: DebianRegistry[] = [];

beforeAll(async () => {
  if (!hasDebianRegistry) return;
  folder = mkdtempSync("/tmp/shoal-debian-registry-");
  client = new RegistryClient({
    settings: { registryMirrors: [], insecureRegistries: [], certificatesDirectory: folder },
    environment: {},
    clock: systemClock,
    random: systemRandom,
  });
  writeFileSync(join(folder, "htpasswd"), passwords);
  open = await start("open", "");
  closed = await start("closed", `auth: {htpasswd: {realm: x, path: ${folder}/htpasswd}}\n`);
  await push(open, {});
  const password = Buffer.from("shoal:sesame").toString("base64");
  await push(closed, { authorization: `Basic ${password}` });
});
afterAll(async () => {
  if (!hasDebianRegistry) return;
  await client.close();
  for (const registry of registries) registry.stop();
  rmSync(folder, { recursive: true, force: true });
});

async function start(name: string, settings: string): Promise<string> {
  const registry = await startDebianRegistry(folder, name, settings);
  registries.push(registry);
  return registry.host;
}

async function push(host: string, headers: Readonly<Record<string, string>>): Promise<void> {
  const send = async (method: string, url: string, body: Uint8Array, contentType: string) => {
    const all = { ...headers, "content-type": contentType };
    const answer = await fetch(url, { method, headers: all, body: new Uint8Array(body) });
    expect(answer.ok, await answer.text()).toBe(true);
    return answer;
  };
  const repository = `http://${host}/v2/a/b`;
  for (const bytes of [layer, config]) {
    const empty = new Uint8Array();
    const begun = await send("POST", `${repository}/blobs/uploads/`, empty, "application/x");
    const url = new URL(begun.headers.get("location") ?? "", repository);
    url.searchParams.set("digest", computeDigest(bytes));
    await send("PUT", url.href, bytes, "application/octet-stream");
  }
  await send("PUT", `${repository}/manifests/1`, manifest, type);
}

const repository = (host: string, credentials: RegistryCredentials | null) =>
  new Repository(client, parseReference(`${host}/a/b:1`), credentials);

test.skipIf(!hasDebianRegistry)(
  "finds a pushed image and fetches a layer from any offset",
  async () => {
    const source = repository(open, null);
    expect(await inspectDistribution(source, "1", signal)).toEqual({
      descriptor: { mediaType: type, digest: computeDigest(manifest), size: manifest.length },
      platforms: [{ os: "linux", architecture: "amd64", variant: "" }],
    });
    expect(await source.tags(signal)).toEqual(["1"]);
    let bytes = 0;
    for await (const chunk of await source.blob(blobOf(layer), 60_000, signal))
      bytes += chunk.length;
    expect(bytes).toBe(40_000);
    await expect(source.manifest("2", signal)).rejects.toThrow(
      `manifest for ${open}/a/b:2 not found: manifest unknown: manifest unknown`,
    );
  },
);

test.skipIf(!hasDebianRegistry)(
  "a private registry accepts only the correct password",
  async () => {
    await expect(repository(closed, null).manifest("1", signal)).rejects.toThrow("no basic auth");
    const wrong = { ...ana, password: "x" };
    await expect(repository(closed, wrong).manifest("1", signal)).rejects.toMatchObject({
      code: "unauthorized",
    });
    const found = await repository(closed, ana).manifest("1", signal);
    expect(found.descriptor.digest).toBe(computeDigest(manifest));
    expect(await client.login(closed, ana, signal)).toBe("");
    await expect(client.login(closed, wrong, signal)).rejects.toThrow("status: 401 Unauthorized");
  },
);
