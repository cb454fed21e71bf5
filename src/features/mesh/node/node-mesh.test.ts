import { expect, test } from "vitest";
import { silentLog } from "../../../lib/log.ts";
import { createTestClock } from "../../../manager/testing/clock.ts";
import { createTestRandom } from "../../../manager/testing/random.ts";
import type { MeshPhase } from "../../../model/mesh.ts";
import { aDescription } from "../../../model/testing/rows.ts";
import { planTunnels } from "../../../overlay-net/plan/tunnels.ts";
import type { MeshPeer } from "../../../wire/mesh.ts";
import { type NativeCore, NativeError } from "../../../wire/native-core.ts";
import type { NativeMeshSettings } from "../../../wire/native-mesh.ts";
import type { NetworkPeer } from "../../../wire/session.ts";
import { drainMsMax } from "./limits.ts";
import type { MeshHost, SavedMesh } from "./mesh-host.ts";
import { NodeMesh } from "./node-mesh.ts";

const aPeer = (nodeId: string, address: string, key: string): MeshPeer => {
  return { nodeId, name: nodeId, address, key, relay: 0, endpoints: [], seenAt: [], isReady: true };
};
const other = aPeer("other", "247.0.0.2", "theirs");

function setUp() {
  const clock = createTestClock();
  const world = {
    saved: null as SavedMesh | null,
    settings: null as NativeMeshSettings | null,
    hasWireGuard: true,
    hasConnections: false,
    keyCount: 0,
  };
  const host: MeshHost = {
    port: 2377,
    load: async () => world.saved,
    save: async (mesh) => void Object.assign(world, { saved: mesh }),
    createKey: () => ({
      privateKey: `private-${++world.keyCount}`,
      publicKey: `public-${world.keyCount}`,
    }),
    listEndpoints: async () => ["192.0.2.1:2377"],
    listenAt: async () => {},
    ignoresPings: () => false,
    hasConnections: async () => world.hasConnections,
  };
  const call = async (name: string, fields: NativeMeshSettings) => {
    if (name === "mesh-put" && !world.hasWireGuard)
      throw new NativeError(name, {
        code: "system",
        errno: null,
        doing: "setting up",
        message: "no WireGuard",
      });
    if (name === "mesh-put") world.settings = fields;
    if (name === "mesh-remove") world.settings = null;
    const state = { isKernel: true, isIntact: true, peers: [], detours: [], replies: [] };
    return { state: name === "mesh-read" && world.settings !== null ? state : null };
  };
  async function boot() {
    const native = { call } as Pick<NativeCore, "call">;
    const hooks = { applyNetworks: async () => {}, onStatus: () => {} };
    const mesh = new NodeMesh({
      nodeId: "self",
      host,
      native,
      ...hooks,
      clock,
      random: createTestRandom(),
      log: silentLog,
    });
    const describe = async (key = "tls-1") =>
      await mesh.describe(aDescription({ certificate: { key, trustRoot: "", issuerKey: "" } }));
    const change = async (phase: MeshPhase | null, key: string) => {
      mesh.receive({
        kind: "mesh-change",
        phase,
        put: [other, aPeer("self", "247.0.0.1", key)],
        remove: [],
      });
      await clock.advance(3_000);
    };
    /** Returns where the overlay networks send the packets for the other node. */
    const remote = () =>
      planTunnels({
        localAddress: "192.0.2.1",
        ...(mesh.tunnels && { mesh: mesh.tunnels }),
      }).remoteOf({ nodeId: "other", nodeAddress: "192.0.2.2" } as NetworkPeer);
    await mesh.load();
    await describe();
    await mesh.start(4789, () => {});
    return { mesh, describe, change, remote };
  }
  async function join(phase: MeshPhase = "on") {
    const node = await boot();
    node.mesh.assign({ phase, peers: [other] }, () => {});
    await node.describe();
    return node;
  }
  return { clock, world, boot, join };
}

test("a node sends nothing to a mesh address until its interface exists", async () => {
  const { world, join } = setUp();
  world.hasWireGuard = false;
  const { mesh, change, describe, remote } = await join();
  expect(remote()).toBeUndefined();
  await change("on", "public-1");
  expect([remote(), (await describe()).mesh?.phase]).toEqual([undefined, null]);
  expect(mesh.finding).toMatchObject({ effect: "block", message: "setting up: no WireGuard" });
  world.hasWireGuard = true;
  await change("on", "public-1");
  expect(remote()).toBe("247.0.0.2");
  expect(await describe()).toMatchObject({ underlayMtu: 1420, mesh: { phase: "on" } });
  expect(mesh.finding).toMatchObject({ effect: "avoid", message: "it has no path to other" });
});

test("a node whose port is that of VXLAN says so", async () => {
  const { mesh, change } = await setUp().join();
  mesh.setDataPathPort(2376);
  await change("on", "public-1");
  expect(mesh.finding?.message).toContain("the mesh and VXLAN both need UDP port 2377");
});

test.each([
  ["prepare", "192.0.2.2", false],
  ["send", "247.0.0.2", false],
  ["on", "247.0.0.2", true],
] as const)("in the phase %s, packets go to %s", async (phase, address, isExclusive) => {
  const { world, join } = setUp();
  const { change, remote } = await join(phase);
  await change(phase, "public-1");
  expect([remote(), world.settings?.isExclusive]).toEqual([address, isExclusive]);
});

test("a new certificate brings a new key, which is used once the leader has accepted it", async () => {
  const { world, join } = setUp();
  const { change, describe } = await join();
  await change("on", "public-1");
  expect((await describe("tls-2")).mesh?.keys).toEqual(["public-2", "public-1"]);
  expect((await describe("tls-3")).mesh?.keys).toEqual(["public-3", "public-1"]);
  await change("on", "public-1");
  expect(world.settings?.privateKey).toBe("private-1");
  await change("on", "public-3");
  expect((await describe("tls-3")).mesh?.keys).toEqual(["public-3"]);
  expect([world.settings?.privateKey, world.saved?.keys.length]).toEqual(["private-3", 1]);
});

test("after a reboot, the mesh is restored before the networks start and without a manager", async () => {
  const { world, boot, join } = setUp();
  const { mesh, change } = await join();
  await change("on", "public-1");
  await mesh.stop();
  world.settings = null;
  expect((await boot()).remote()).toBe("247.0.0.2");
  expect(world.settings).toMatchObject({ privateKey: "private-1", isExclusive: true });
});

test("after the mesh ends, its interface stays for open connections, but not forever", async () => {
  const { clock, world, join } = setUp();
  const { change, describe, remote } = await join();
  await change("on", "public-1");
  world.hasConnections = true;
  await change(null, "public-1");
  expect([remote(), world.saved, (await describe()).mesh]).toEqual(["192.0.2.2", null, undefined]);
  expect(world.settings?.isExclusive).toBe(false);
  await clock.advance(drainMsMax);
  expect(world.settings).toBeNull();
});
