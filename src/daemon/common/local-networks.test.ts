import { expect, test } from "vitest";
import { testServiceSpec, testTaskSpec } from "../../manager/testing/rows.ts";
import { withNodeNetworkNames } from "./local-networks.ts";

const networks = ["host", "bridge", "own"].map((name) => ({
  id: `${name}-id`,
  name,
  driver: "bridge",
  subnet: null,
  createdAtMs: 0,
}));

test.each([
  ["host-id", "host"],
  ["bridge-id", "bridge"],
  ["own-id", "own-id"],
  ["overlay", "overlay"],
])("a service's network %s is stored as %s", (target, stored) => {
  const spec = testServiceSpec({ task: testTaskSpec({ networks: [{ target, aliases: [] }] }) });
  const { task } = withNodeNetworkNames({ all: () => networks }, spec);
  expect(task.networks).toEqual([{ target: stored, aliases: [] }]);
});
