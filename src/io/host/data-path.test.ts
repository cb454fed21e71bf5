import { expect, test } from "vitest";
import { type DataPathHost, inspectDataPath } from "./data-path.ts";

const [ethernet, tunnel, external] = ["192.0.2.10", "10.8.0.1", "203.0.113.6"];
const host: DataPathHost = {
  addresses: async () =>
    new Map([
      [ethernet, 1460],
      [tunnel, 1420],
    ]),
  sourceAddressFor: async (peer) => {
    if (peer === "198.51.100.99") return null;
    return peer.startsWith("10.8.") ? tunnel : ethernet;
  },
};

test.each([
  ["a local address without peers", ethernet, [], false, 1460],
  ["a local address with a peer behind a tunnel", ethernet, ["192.0.2.9", "10.8.0.2"], false, 1420],
  ["an external address without peers", external, [], true, 1460],
  ["an external address with a peer behind a tunnel", external, ["10.8.0.2"], true, 1420],
  ["an external address without a route", external, ["198.51.100.99"], true, 1500],
])("%s", async (_, address, peers, isExternal, mtu) => {
  expect(await inspectDataPath(address, peers, host)).toEqual({ isExternal, mtu });
});
