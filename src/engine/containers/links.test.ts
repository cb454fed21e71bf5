import { expect, test } from "vitest";
import type { Container } from "../../model/container.ts";
import type { EndpointConfig } from "../../model/host-config.ts";
import { aHostConfig } from "../../model/testing/host-config.ts";
import { aTaskSpec } from "../../model/testing/rows.ts";
import { withLinks } from "./links.ts";

const { container: spec } = aTaskSpec();
const database = {
  id: "d1",
  name: "db1",
  hostname: "d1host",
  state: "running",
  env: ["USER=me"],
  host: aHostConfig({ exposedPorts: ["5432/tcp"] }),
  networks: [{ networkId: "b", address: "172.17.0.2" }],
} as unknown as Container;

function linking(networkName: string, links: readonly string[]): Container {
  const endpoint = { networkId: "b", networkName, links } as EndpointConfig;
  return {
    id: "w1",
    name: "web",
    spec: { ...spec, hosts: ["1.1.1.1 one"] },
    host: aHostConfig({ endpoints: [endpoint] }),
  } as unknown as Container;
}

test("a link adds a hosts entry and variables on the default bridge, and is left to the resolver on other networks", () => {
  const linked = withLinks(linking("bridge", ["db1:my-db"]), [database]).spec;
  expect(linked.hosts).toEqual(["1.1.1.1 one", "172.17.0.2 my-db d1host db1"]);
  expect(linked.env).toEqual([
    "MY_DB_PORT=tcp://172.17.0.2:5432",
    "MY_DB_PORT_5432_TCP=tcp://172.17.0.2:5432",
    "MY_DB_PORT_5432_TCP_ADDR=172.17.0.2",
    "MY_DB_PORT_5432_TCP_PORT=5432",
    "MY_DB_PORT_5432_TCP_PROTO=tcp",
    "MY_DB_NAME=/web/my-db",
    "MY_DB_ENV_USER=me",
  ]);
  expect(withLinks(linking("front", ["db1:db1"]), [database]).spec).toMatchObject({
    hosts: ["1.1.1.1 one"],
    env: [],
  });
});

test.each([
  [{ state: "exited" }, "Cannot link to a non running container: /db1 AS /web/db"],
  [{ networks: [] }, "Cannot link to /db1, as it does not belong to the default network"],
  [{ name: "other" }, "No such container: db1"],
])("a container does not start if the link target is %j", (over, why) => {
  const other = { ...database, ...over } as Container;
  expect(() => withLinks(linking("bridge", ["db1:db"]), [other])).toThrow(why);
});

test("link variables include port ranges and omit HOME and PATH", () => {
  const host = aHostConfig({ exposedPorts: ["7001/udp", "7000/udp", "7002/udp", "7003/tcp"] });
  const other = { ...database, host, env: ["HOME=/a", "PATH=/b"] };
  const { env } = withLinks(linking("bridge", ["db1:db"]), [other]).spec;
  expect(env.filter((entry) => /_(START|END|ENV)/.test(entry))).toEqual([
    "DB_PORT_7000_UDP_START=udp://172.17.0.2:7000",
    "DB_PORT_7000_UDP_PORT_START=7000",
    "DB_PORT_7000_UDP_END=udp://172.17.0.2:7002",
    "DB_PORT_7000_UDP_PORT_END=7002",
  ]);
});
