/**
 * Tests that a container holds its attachment to a swarm network exactly while it runs. In-memory
 * managers grant every request.
 */
import { expect, test } from "vitest";
import { failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import type { EndpointConfig } from "../../model/host-config.ts";
import { aNetwork } from "../../model/testing/rows.ts";
import type { AttachReply, AttachRequest } from "../../wire/session.ts";
import { noManagers } from "../../worker/testing/fakes.ts";
import { attachmentRetryMs, releaseTimeoutMs } from "./limits.ts";
import type { HeldAttachment } from "./networks.ts";
import type { AttachmentClient } from "./overlay-attachments.ts";
import { createNetworkFixture } from "./testing/network-fixture.ts";

const front: EndpointConfig = {
  networkId: "front",
  networkName: "front",
  aliases: ["store"],
  address: null,
  mac: null,
  links: [],
  driverOptions: {},
};

function container(id: string, endpoints = [front], over: Partial<Container> = {}): Container {
  const host = { endpoints, ports: [], publishAll: false, exposedPorts: [] };
  const known = {
    id,
    name: id,
    hostname: id,
    state: "created",
    networks: [],
    spec: { dns: null, sysctls: {} },
  };
  return { ...known, host, ...over } as unknown as Container;
}

/** Sets up a swarm node whose managers allocate the addresses 10.0.0.10, 10.0.0.11 and so on. */
function setUp() {
  const asked: AttachRequest[] = [];
  const held = new Map<string, HeldAttachment>();
  let problem: Error | null = null;
  let silent = false;
  const answer = async <T>(decide: () => T): Promise<T> => {
    if (silent) await new Promise(() => {});
    if (problem !== null) throw problem;
    return decide();
  };
  const managers: AttachmentClient = {
    ...noManagers,
    attach: (request): Promise<AttachReply> =>
      answer(() => {
        asked.push(request);
        const { aliases, container, network } = request;
        const taskId = `t${asked.length}`;
        for (const [id, place] of held) if (place.containerId === container.id) held.delete(id);
        held.set(taskId, { taskId, containerId: container.id, networkId: network });
        tell();
        const address = request.address ?? `10.0.0.${9 + asked.length}`;
        const mac = "02:42:0a:00:00:0a";
        return {
          taskId,
          attachment: { networkId: network, address, prefixLength: 24, mac, aliases },
        };
      }),
    detach: (taskIds) =>
      answer(() => {
        for (const id of taskIds) held.delete(id);
        tell();
      }),
  };
  const world = createNetworkFixture(undefined, managers);
  let revision = 0;
  function tell(): void {
    world.networks.assign({
      revision: ++revision,
      nodeId: "n1",
      localAddress: "192.0.2.1",
      dataPathPort: 4789,
      networks: [aNetwork("front")],
      peers: [],
      endpoints: [],
      places: [...held.values()],
    });
  }
  return {
    ...world,
    asked,
    held,
    tell,
    containers: world.node.containers,
    fallSilent: () => {
      silent = true;
    },
    setProblem: (value: Error | null) => {
      problem = value;
    },
  };
}

test("a container is attached before it starts and detached when it exits", async () => {
  const { asked, containers, events, held, node, ops, start, tell } = setUp();
  start();
  tell();
  const { networks } = await containers.connect(container("a"));
  expect(asked).toEqual([
    {
      network: "front",
      aliases: ["store"],
      address: null,
      mac: null,
      container: { id: "a", name: "a", hostname: "a" },
    },
  ]);
  expect(networks).toMatchObject([{ address: "10.0.0.10", interfaceName: "eth0" }]);
  await containers.attach("a");
  expect(ops()).toContainEqual(
    expect.objectContaining({ op: "endpoint-add", containerId: "a", address: "10.0.0.10/24" }),
  );
  await containers.release("a");
  expect(held.size).toBe(0);
  expect(events.map((event) => event.split(" ")[0])).toEqual(["connect", "disconnect"]);
  node.stop();
});

test("an attachment that no container needs is released, even if the managers were unavailable at first", async () => {
  const { clock, containers, held, node, setProblem, start, tell } = setUp();
  start();
  tell();
  await containers.connect(container("a"));
  setProblem(failure("unavailable", "no leader"));
  await containers.release("a");
  expect(held.size).toBe(1);
  setProblem(null);
  await clock.advance(attachmentRetryMs);
  expect(held.size).toBe(0);
  // This attachment's container exited while the daemon was down.
  held.set("t9", { taskId: "t9", containerId: "gone", networkId: "front" });
  tell();
  await clock.advance(0);
  expect(held.size).toBe(0);
  node.stop();
});

test("unresponsive managers do not block a container's exit", async () => {
  const { clock, containers, fallSilent, node, start, tell } = setUp();
  start();
  tell();
  await containers.connect(container("a"));
  fallSilent();
  const released = containers.release("a");
  await clock.advance(releaseTimeoutMs);
  await released;
  node.stop();
});

test("an adopted container keeps its attachment, and regains it if the managers released it", async () => {
  const { asked, clock, containers, held, node, setProblem, start, tell } = setUp();
  const attachment = {
    networkId: "front",
    networkName: "front",
    address: "10.0.0.7",
    prefixLength: 24,
    gateway: "10.0.0.1",
    mac: "02:42:0a:00:00:07",
    aliases: ["store"],
  };
  containers.adopt(container("a", [front], { state: "running", networks: [attachment] }));
  held.set("t0", { taskId: "t0", containerId: "a", networkId: "front" });
  start();
  tell();
  await clock.advance(0);
  expect([...held.keys()]).toEqual(["t0"]);
  held.clear();
  tell();
  await clock.advance(0);
  expect(asked.map(({ address }) => address)).toEqual(["10.0.0.7"]);
  expect(held.size).toBe(1);
  held.clear();
  setProblem(failure("failed-precondition", "Address already in use"));
  tell();
  await clock.advance(0);
  expect(node.attachedIds("front")).toEqual([]);
  node.stop();
});

test("a node that leaves the swarm releases all attachments, and its containers keep running", async () => {
  const { containers, held, node, start, tell } = setUp();
  start();
  tell();
  for (const id of ["a", "b"]) await containers.connect(container(id));
  expect(held.size).toBe(2);
  await node.leaveCluster();
  expect([held.size, node.attachedIds("front")]).toEqual([0, []]);
  node.stop();
});

test("a renamed container resolves under its new name", async () => {
  const { asked, containers, node, start, tell } = setUp();
  start();
  tell();
  const before = await containers.connect(container("a"));
  const after = await containers.connect(container("a", [front], { name: "b" }));
  expect(asked.map((request) => request.container.name)).toEqual(["a", "b"]);
  expect(after.networks[0]?.address).toBe(before.networks[0]?.address);
  node.stop();
});
