/** Verifies what a manager fetches for another node, with a registry on loopback. */
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import { systemClock } from "../../io/host/system-clock.ts";
import { systemRandom } from "../../io/host/system-random.ts";
import { failure, type ShoalError } from "../../lib/errors.ts";
import type { SwarmState } from "../../membership/swarm-state.ts";
import { aTask, aTaskSpec, instant } from "../../model/testing/rows.ts";
import { createStore } from "../../store/store.ts";
import { RegistryClient } from "../registry-client/client.ts";
import { serveRegistry } from "../registry-client/testing/server.ts";
import { computeDigest } from "../store/content/content-store.ts";
import { PullRelay } from "./pull-relay.ts";
import { findRelay } from "./relay-source.ts";

const contents = new Map<string, string>();
function publish(mediaType: string, content: string | object) {
  const text =
    typeof content === "string"
      ? content
      : JSON.stringify({ schemaVersion: 2, mediaType, ...content });
  const digest = computeDigest(Buffer.from(text));
  contents.set(digest, text);
  return { mediaType, digest, size: text.length };
}
function publishImage(architecture: string) {
  const config = publish("application/vnd.oci.image.config.v1+json", `config of ${architecture}`);
  const layer = publish("application/vnd.oci.image.layer.v1.tar", `layer of ${architecture}`);
  const manifest = publish("application/vnd.oci.image.manifest.v1+json", {
    config,
    layers: [layer],
  });
  return { layer, manifest: { ...manifest, platform: { os: "linux", architecture } } };
}
const [amd64, arm64] = [publishImage("amd64"), publishImage("arm64")];
const index = publish("application/vnd.oci.image.index.v1+json", {
  manifests: [amd64.manifest, arm64.manifest],
});

async function serveRelay() {
  const registry = await serveRegistry(({ path }, response) => {
    const name = path.split("/").at(-1) ?? "";
    response.end(contents.get(name === "1" ? index.digest : name));
  });
  const settings = {
    registryMirrors: [],
    insecureRegistries: [],
    certificatesDirectory: "/nonexistent",
  };
  const client = new RegistryClient({
    settings,
    environment: {},
    clock: systemClock,
    random: systemRandom,
  });
  const image = `${registry.host}/app:1`;
  const spec = aTaskSpec({ container: { ...aTaskSpec().container, image } });
  const store = createStore(controlFeatures);
  const row = aTask("task", { nodeId: "worker", spec });
  store.apply(1, {
    proposalId: "p",
    at: instant(0),
    groups: [[{ table: "tasks", kind: "put", row, expect: null }]],
  });
  const manager = () => ({ store, raft: { linearize: async () => {} } });
  const relay = new PullRelay({ client, clock: systemClock, manager });
  const server = createServer((request, response) => {
    const { pathname, searchParams } = new URL(request.url ?? "", "http://manager");
    relay
      .handleRequest(searchParams.get("node") ?? "", pathname.slice(1), searchParams, response)
      .catch((error: ShoalError) => response.end(error.code));
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  onTestFinished(async () => {
    server.close().closeAllConnections();
    await client.close();
    await registry.close();
  });
  const { port } = server.address() as AddressInfo;
  const get = async (part: string, reference: string, overrides = {}) => {
    const request = { kind: "task", id: "task", image, platform: "linux/aarch64" };
    const query = new URLSearchParams({ ...request, relay: part, node: "worker", ...overrides });
    return await (await fetch(`http://127.0.0.1:${port}/${reference}?${query}`)).text();
  };
  return { get, registry };
}

test("a node gets the image of its task for its own platform, which is resolved once", async () => {
  const { get, registry } = await serveRelay();
  expect(await get("manifest", "1")).toBe(contents.get(index.digest));
  expect(await get("manifest", arm64.manifest.digest)).toBe(contents.get(arm64.manifest.digest));
  expect(await get("blob", arm64.layer.digest, { offset: "6" })).toBe("of arm64");
  expect(registry.requests.filter(({ path }) => path.includes("/manifests/"))).toHaveLength(2);
});

test("other tags, blobs, images and nodes are refused", async () => {
  const { get, registry } = await serveRelay();
  expect(await get("manifest", "1", { node: "other" })).toBe("forbidden");
  expect(await get("manifest", "1", { image: `${registry.host}/other:1` })).toBe("forbidden");
  expect(registry.requests).toEqual([]);
  expect(await get("manifest", "2")).toBe("forbidden");
  expect(await get("blob", amd64.layer.digest)).toBe("forbidden");
  expect(await get("blob", arm64.layer.digest, { offset: "-1" })).toBe("invalid");
});

test.each([
  ["192.0.2.5:2377", ["ENETUNREACH", "ENETUNREACH"], true],
  ["192.0.2.5:2377", ["ECONNREFUSED", "ENETUNREACH"], false],
  ["192.0.2.5:2377", ["ENOTFOUND"], false],
  ["[fd00::5]:2377", ["ENOTFOUND"], true],
  ["192.0.2.1:2377", ["ENETUNREACH"], false],
])("whether the node at %s asks a manager after %j is %s", (clusterAddress, codes, asks) => {
  const state = { clusterAddress, managers: ["192.0.2.1:2377"] } as unknown as SwarmState;
  const error = failure("unavailable", "", new AggregateError(codes.map((code) => ({ code }))));
  const request = { kind: "task", id: "task", image: "app", platform: "linux/x86_64" } as const;
  const swarm = { state: () => state, askManagers: async () => null };
  expect(findRelay(swarm, request, error) !== null).toBe(asks);
});
