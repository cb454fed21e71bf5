/** Checks a scripted host whose dockerd answers as Docker 29 does. */
import { expect, type TestContext, test } from "vitest";
import { takeInventory } from "./inventory.ts";
import { check } from "./steps.ts";
import { createScriptedSwarm, runContainer } from "./testing/scripted-swarm.ts";
import type { EndpointJson, Labels } from "./types.ts";

const mac = "02:11:22:33:44:55";

async function createHost(context: TestContext, endpoint: EndpointJson = {}, Options: Labels = {}) {
  const swarm = await createScriptedSwarm(context);
  swarm.session.journal.nodes = [];
  const { docker } = swarm.a;
  runContainer(swarm, "a", "app");
  docker.images.set("app", { Id: "app", RootFS: {} });
  docker.documents.set("/version", { ApiVersion: "1.53", MinAPIVersion: "1.44" });
  docker.documents.set("/networks", [
    { Id: "n1", Name: "net", Driver: "bridge", Scope: "local", Options },
  ]);
  Object.assign(docker.containers.get("app")?.request.NetworkingConfig.EndpointsConfig ?? {}, {
    net: endpoint,
  });
  return { docker, checkGroup: async () => (await check(swarm.session)).groups[0] };
}

test.for([
  ["a chosen MAC address is kept", mac, mac],
  ["a MAC address that Docker derived is not kept", "02:42:ac:12:00:02", undefined],
] as const)("%s", async ([, MacAddress, expected], context) => {
  const { docker, checkGroup } = await createHost(context, { MacAddress, IPAddress: "172.18.0.2" });
  const group = await checkGroup();
  expect(group?.obstacles).toEqual([]);
  expect(group?.containers[0]?.request.NetworkingConfig.EndpointsConfig["net"]?.MacAddress).toBe(
    expected,
  );
  // Only this version of the API also returns the address of a stopped container.
  expect(docker.requests).toContain("GET /v1.51/containers/id-app/json");
});

test("a driver option that Shoal's node would refuse is an obstacle", async (context) => {
  const option = "com.docker.network.bridge.gateway_mode_ipv4";
  const { checkGroup } = await createHost(context, {}, { [option]: "isolated" });
  expect((await checkGroup())?.obstacles).toEqual([
    expect.stringMatching(`^network net on a: .*${option}`),
  ]);
});

test("a container whose image was replaced by a build is an obstacle", async (context) => {
  const { docker, checkGroup } = await createHost(context);
  docker.images.clear();
  expect((await checkGroup())?.obstacles).toEqual([
    expect.stringContaining("container app on a: dockerd no longer has its image"),
  ]);
});

test("the check waits for a node that a killed command has asked to enter the swarm", async (context) => {
  const { session, a } = await createScriptedSwarm(context);
  const states = ["pending", "inactive"];
  a.shoal.intercept = (request) =>
    request.endsWith("/info") && states.length > 0
      ? { body: { Name: "a", Swarm: { LocalNodeState: states.shift() } } }
      : undefined;
  const { hosts } = await takeInventory(session);
  expect(hosts.map(({ shoal }) => shoal?.info.Swarm?.LocalNodeState)).toEqual(["inactive"]);
});

test("a node that stays pending ends the check", async (context) => {
  const { session, a } = await createScriptedSwarm(context);
  a.shoal.documents.set("/info", { Name: "a", Swarm: { LocalNodeState: "pending" } });
  await expect(takeInventory(session)).rejects.toThrow(
    "timed out after 0.3 s: shoald on a is still creating or joining a swarm",
  );
});
