import { describe, expect, test } from "vitest";
import type { Container } from "../../model/container.ts";
import { aHostConfig } from "../../model/testing/host-config.ts";
import { aFakeState } from "../testing/fake-state.ts";
import {
  networkMode,
  writeEndpoints,
  writeNetworkSettings,
  writePortMap,
  writePublishedPorts,
} from "./container-networks.ts";

const ids = new Map([["host", "h1"]]);
const [running] = aFakeState().containers.filter((container) => container.state === "running");
const bridge = {
  networkId: "1",
  networkName: "bridge",
  address: "172.17.0.2",
  prefixLength: 16,
  gateway: "172.17.0.1",
  mac: "02:42:ac:11:00:02",
  aliases: [],
};
function container(over: Partial<Container>): Container {
  if (running === undefined) throw new Error("the world has a running container");
  return { ...running, networks: [bridge], ...over };
}

describe("container network settings", () => {
  test.each([
    [{}, "bridge"],
    [{ networks: [] }, "none"],
    [{ networks: [], hostNetwork: true }, "host"],
    [{ networks: [{ ...bridge, networkName: "front" }, bridge] }, "bridge"],
  ])("%j has network mode %s", (over, mode) => {
    expect(networkMode(container(over))).toBe(mode);
  });

  const port = { name: "", protocol: "tcp", target: 80, published: 8080, mode: "host" } as const;
  test("reports ports in Docker's three formats", () => {
    const one = container({ ports: [port, { ...port, published: 8081 }] });
    expect(writePortMap(one)).toEqual({
      "80/tcp": [
        { HostIp: "0.0.0.0", HostPort: "8080" },
        { HostIp: "0.0.0.0", HostPort: "8081" },
      ],
    });
    expect(writePublishedPorts(one)[0]).toEqual({
      IP: "0.0.0.0",
      PrivatePort: 80,
      PublicPort: 8080,
      Type: "tcp",
    });
    expect(writeNetworkSettings({ ...one, state: "exited" }, ids)).toMatchObject({ Ports: {} });
  });

  test("a container created without a network lists the networks that it was connected to later", () => {
    const host = aHostConfig({ networkMode: "none" });
    const networksOf = (networks: Container["networks"]) =>
      Object.keys(writeEndpoints(container({ host, networks }), ids));
    expect(networksOf([])).toEqual(["none"]);
    expect(networksOf([{ ...bridge, networkName: "lan" }])).toEqual(["lan"]);
  });

  test("the DNS names of a task do not include the aliases of its service", () => {
    const networks = [{ ...bridge, networkName: "mesh", aliases: ["api"] }];
    const task = container({ id: "0123456789abcdef", name: "web.1.t", hostname: "box", networks });
    expect(writeEndpoints(task, ids)).toMatchObject({
      mesh: { DNSNames: ["web.1.t", "0123456789ab", "box"] },
    });
  });

  test("the address on the default network also appears in the top-level fields", () => {
    expect(writeNetworkSettings(container({}), ids)).toMatchObject({
      IPAddress: "172.17.0.2",
      Gateway: "172.17.0.1",
      Networks: { bridge: { IPAddress: "172.17.0.2", IPPrefixLen: 16 } },
    });
    expect(writeNetworkSettings(container({ hostNetwork: true, networks: [] }), ids)).toMatchObject(
      {
        IPAddress: "",
        Networks: { host: { IPAddress: "", NetworkID: "h1" } },
      },
    );
  });
});
