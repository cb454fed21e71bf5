import { expect, test } from "vitest";
import type { NetworkSpec } from "../../../model/network.ts";
import { findIgnoredNetworkChanges } from "./plan-warnings.ts";

const inFile: NetworkSpec = {
  name: "shop_default",
  labels: {},
  driver: "overlay",
  driverOptions: {},
  internal: false,
  attachable: false,
  ingress: false,
  subnet: null,
  gateway: null,
  addressRange: null,
  reservedAddresses: {},
};
const imported = { ...inFile, subnet: "10.0.1.0/24", gateway: "10.0.1.1" };

test.each<[string, Partial<NetworkSpec>, string | null]>([
  ["no subnet", {}, null],
  ["the same subnet without a gateway", { subnet: "10.0.1.0/24" }, null],
  ["another subnet", { subnet: "10.0.2.0/24" }, "(subnet)"],
  ["another gateway", { subnet: "10.0.1.0/24", gateway: "10.0.1.9" }, "(gateway)"],
  ["another setting", { internal: true }, "(internal)"],
])("a network with a fixed subnet is compared with a file that has %s", (_, change, paths) => {
  expect(findIgnoredNetworkChanges(imported, { ...inFile, ...change })).toEqual(
    paths === null ? [] : [expect.stringContaining(paths)],
  );
});
