import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { systemClock } from "../../io/host/system-clock.ts";
import { systemRandom } from "../../io/host/system-random.ts";
import type { LocalNetworkSpec } from "../../model/network.ts";
import { aLocalNetwork } from "../plan/testing/local-networks.ts";
import { defaultPools } from "./default-bridge.ts";
import { LocalNetworkStore } from "./local-network-store.ts";

test("networks survive a restart, and a network that cannot be saved is not created", async () => {
  const dataRoot = await mkdtemp(join(tmpdir(), "shoal-own-networks-"));
  const open = async () =>
    await LocalNetworkStore.open({
      dataRoot,
      bridge: aLocalNetwork(),
      pools: defaultPools,

      machine: async () => ({ routes: [], interfaces: [] }),
      clock: systemClock,
      random: systemRandom,
    });
  const spec = (name: string): LocalNetworkSpec => ({
    name,
    labels: {},
    driver: "bridge",
    driverOptions: {},
    internal: false,
    attachable: false,
    subnet: null,
    gateway: null,
    addressRange: null,
    reservedAddresses: {},
  });
  const own = await open();
  const [a, b] = await Promise.all([own.create(spec("a")), own.create(spec("b"))]);
  expect([a.numbers?.subnet, b.numbers?.subnet]).toEqual(["172.18.0.0/16", "172.19.0.0/16"]);
  await own.remove(a.id);
  const again = await open();
  expect(again.all().map(({ name, number }) => [name, number])).toEqual([
    ["bridge", 0],
    ["b", 2],
  ]);
  const settings = await again.create({ ...spec("s"), subnet: "10.1.0.0/24", configOnly: true });
  const from = await again.create({ ...spec("f"), configFrom: "s" });
  expect([settings.numbers, from.numbers?.subnet]).toEqual([null, "10.1.0.0/24"]);
  await expect(again.remove(settings.id)).rejects.toThrow('configuration network "s" is in use');
  await again.remove(from.id);
  await again.remove(settings.id);
  await rm(dataRoot, { recursive: true });
  await writeFile(dataRoot, "no directory");
  await expect(again.create(spec("c"))).rejects.toThrow();
  await expect(again.remove(b.id)).rejects.toThrow();
  await rm(dataRoot);
  expect(again.rows.map((row) => row.spec.name)).toEqual(["b"]);
});
