import { mkdir, mkdtemp, rm, symlink, writeFile } from "node:fs/promises";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { systemClock } from "../../../io/host/system-clock.ts";
import { hasCore } from "../../../io/testing/host.ts";
import { VolumeDriver } from "../../plugins/volume-driver.ts";
import { createPluginTransport } from "./plugin-transport.ts";
import { createPluginVolumeStore } from "./plugin-volume-store.ts";

const directory = await mkdtemp(join(tmpdir(), "shoal-plugins-"));
const transport = createPluginTransport({ sockets: join(directory, "none"), specs: [directory] });
/** The status and body of the next responses. If it is null, the server does not respond. */
let response: readonly [number, string] | null = null;
const server = createServer((_request, reply) => {
  if (response !== null) reply.writeHead(response[0]).end(response[1]);
});
const getAddress = () => ({
  host: "127.0.0.1",
  port: (server.address() as AddressInfo).port,
  tls: null,
});

beforeAll(() => new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve)));
afterAll(async () => {
  server.close();
  await rm(directory, { recursive: true });
});

test.each([
  ["unix.spec", "unix:///run/files.sock\n", { socketPath: "/run/files.sock" }],
  ["tcp.spec", "tcp://127.0.0.1:8080", { host: "127.0.0.1", port: 8080, tls: null }],
  [
    "tls.json",
    '{"Addr":"https://[::1]"}',
    { host: "::1", port: 443, tls: { rejectUnauthorized: true } },
  ],
])("the spec file %s is discovered and read", async (file, text, address) => {
  const [name = ""] = file.split(".");
  await writeFile(join(directory, file), text);
  expect(await transport.discover()).toContain(name);
  expect(await transport.locate(name)).toEqual(address);
});

test("an invalid spec file is named in the error, and a name cannot be a path", async () => {
  await writeFile(join(directory, "broken.spec"), "files.sock");
  await expect(transport.locate("broken")).rejects.toThrow("broken.spec: the address must start");
  expect(await transport.locate("./broken")).toBeNull();
});

test("a request that may have been executed differs from one that was never sent", async () => {
  response = null;
  expect(await transport.post(getAddress(), "Mount", {}, 1_000)).toMatchObject({
    kind: "interrupted",
  });
  const missing = { socketPath: join(directory, "missing.sock") };
  expect(await transport.post(missing, "Mount", {}, 1_000)).toMatchObject({ kind: "unreachable" });
});

test.each([
  [200, '{"mountpoint":"/mnt/data"}', /^\/host\/data$/],
  [200, '{"Mountpoint":"/mntx/data"}', /outside its propagated mount/],
  [200, '{"Mountpoint":"/mnt/../etc"}', /outside its propagated mount/],
  [200, "{}", /outside its propagated mount/],
  [200, '{"Err":"busy"}', /^VolumeDriver.Mount: busy$/],
  [500, '{"Err":"busy"}', /^VolumeDriver.Mount: busy$/],
  [404, "", /^VolumeDriver.Mount: HTTP status 404$/],
  [200, "<html>", /returned invalid JSON/],
])("a managed plugin responds to Mount with %i %s", async (status, body, expected) => {
  response = [status, body];
  const driver = new VolumeDriver({
    name: "files:latest",
    transport,
    clock: systemClock,
    locate: async () => getAddress(),
    propagatedMount: { inPlugin: "/mnt", onHost: "/host" },
  });
  expect(await driver.mount("data", "1").catch((error: Error) => error.message)).toMatch(expected);
});

test.runIf(hasCore)(
  "a mount point cannot lead out of the plugin's directory through a symlink",
  async () => {
    const [dataRoot, pluginRoot] = [join(directory, "data"), join(directory, "mounts")];
    await Promise.all([mkdir(dataRoot), mkdir(pluginRoot)]);
    const link = join(pluginRoot, "link");
    await symlink(dataRoot, link);
    const store = createPluginVolumeStore(dataRoot, dataRoot, "native/target/release/shoal-core");
    await expect(store.resolveMountpoint(link, pluginRoot)).rejects.toThrow(
      "outside its propagated mount",
    );
    await expect(store.resolveMountpoint(link, null)).rejects.toThrow(
      "outside its own directories",
    );
  },
);
