import { expect, test } from "vitest";
import type { SwarmNode } from "../../membership/swarm-node.ts";
import { featureLevels } from "../../model/feature-level.ts";
import { aDescription, aNode } from "../../model/testing/rows.ts";
import { createTaskContainerLocator } from "./task-container-locator.ts";

test.for([
  ["down", featureLevels.nodeInventory, "node w1 is down"],
  ["ready", featureLevels.scaling, "node w1 runs an earlier release"],
] as const)(
  "a node that is %s at level %i is not contacted",
  async ([state, featureLevel, message]) => {
    const node = aNode("n1", {
      state,
      description: aDescription({ hostname: "w1", featureLevel }),
    });
    const store = { view: () => ({ table: () => new Map([[node.id, node]]) }) };
    const swarm = { manager: () => ({ store }), state: () => null } as unknown as SwarmNode;
    const locator = createTaskContainerLocator(swarm, { get: () => expect.unreachable() });
    await expect(locator.findNode(node.id)?.connect()).rejects.toThrow(message);
  },
);
