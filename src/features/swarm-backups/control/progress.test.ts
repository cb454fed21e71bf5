import { expect, test } from "vitest";
import { createCluster } from "../../volumes/control/testing/volume-cluster.ts";
import type { RestorePlan } from "../model/plan.ts";
import { writeBackupState } from "./lookup.ts";
import { labelNodes } from "./progress.ts";

test("the labels of a server that has failed go to one without a conflicting label", () => {
  const { fixture } = createCluster();
  const { store, proposer } = fixture;
  const nodeLabels = [
    { hostname: "n1", labels: { disk: "hdd" } },
    { hostname: "n2", labels: { disk: "ssd" } },
    { hostname: "absent", labels: { gpu: "1" } },
  ];
  const plan = { nodeLabels, volumes: [] } as unknown as RestorePlan;
  for (const hostname of ["n1", "n2", "n3"]) {
    const { description } = fixture.node(hostname);
    fixture.setNode(hostname, { description: description && { ...description, hostname } });
  }
  fixture.setNode("n2", { state: "down" });
  proposer.commit([writeBackupState(store.view(), { restore: { plan, isJoining: true } })]);
  proposer.commit(labelNodes(store.view()));
  expect(["n1", "n2", "n3"].map((id) => fixture.node(id).spec.labels)).toEqual([
    { disk: "hdd", gpu: "1" },
    {},
    { disk: "ssd" },
  ]);
  expect(labelNodes(store.view())).toEqual([]);
});
