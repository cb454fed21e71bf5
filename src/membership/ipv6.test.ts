/** Tests swarms with IPv6 addresses on loopback, with real certificates, Raft and sessions. */

import { afterEach, expect, test } from "vitest";
import { getPort } from "../lib/host-port.ts";
import { requireCluster } from "../manager/common/lookup.ts";
import { ipv6UnsupportedText } from "./docker-messages.ts";
import type { SwarmNode } from "./swarm-node.ts";
import { freeAddress, LoopbackNodes } from "./testing/loopback-nodes.ts";

const nodes = new LoopbackNodes();
afterEach(() => nodes.close());

const openNode = async () => nodes.open(await nodes.tempDirectory());
const tokensOf = (node: SwarmNode) => requireCluster(node.manager().store.view()).joinTokens;
const on = (address: string) => ({ listenAddress: address, advertiseAddress: address });
const ipv4DataPath = { dataPathAddress: "127.0.0.1" };

test("managers run Raft over IPv6, and refuse a manager that has only IPv4", async () => {
  const [first, second, third] = [await openNode(), await openNode(), await openNode()];
  const [address, own] = [await freeAddress("::1"), await freeAddress("::1")];
  await expect(nodes.init(first, on(address))).rejects.toThrow("shoal swarm init --mesh");
  await nodes.init(first, { ...on(address), ...ipv4DataPath });
  const token = tokensOf(first).manager;
  await nodes.join(second, token, address, { ...on(own), ...ipv4DataPath });
  await second.manager().raft.linearize();
  expect(second.local().nodeAddress).toBe("::1");
  expect(
    second
      .local()
      .managers.map((manager) => manager.address)
      .sort(),
  ).toEqual([address, own].sort());
  await expect(nodes.join(third, token, address)).rejects.toThrow("it listens only on IPv4");
});

test("the default listener accepts both families, and sees IPv4 peers as IPv4", async () => {
  const [manager, first, second] = [await openNode(), await openNode(), await openNode()];
  const address = await freeAddress();
  await nodes.init(manager, {
    listenAddress: `0.0.0.0:${getPort(address)}`,
    advertiseAddress: address,
  });
  const token = tokensOf(manager).worker;
  const automatic = async () => ({
    listenAddress: `0.0.0.0:${getPort(await freeAddress())}`,
    advertiseAddress: "",
  });
  await nodes.join(first, token, address, await automatic());
  expect(first.local().nodeAddress).toBe("127.0.0.1");

  const overIpv6 = `[::1]:${getPort(address)}`;
  await expect(nodes.join(second, token, overIpv6, await automatic())).rejects.toThrow(
    "shoal swarm update --mesh on",
  );
  expect(manager.local().nodeCount).toBe(2);
  await nodes.join(second, token, overIpv6, { ...(await automatic()), ...ipv4DataPath });
  expect(second.local().nodeAddress).toBe("::1");
});

test.each([
  ["worker", ["docker node rm --force n1"]],
  ["manager", ["docker node demote n1", "docker node rm --force n1"]],
] as const)("a %s that an earlier release has admitted is removed with %j", (role, commands) => {
  expect(ipv6UnsupportedText("n1", role).match(/docker node [^"]+/g)).toEqual(commands);
});
