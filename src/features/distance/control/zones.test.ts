// Checks what the zones of nodes change on a manager: assignments, image sources and copies.

import { expect, test } from "vitest";
import { requireCluster } from "../../../manager/common/lookup.ts";
import { findImageHolders, findNearImageSources } from "../../../manager/control/image-holders.ts";
import type { ClusterFixture } from "../../../manager/testing/cluster-fixture.ts";
import { validateLabelValues } from "../../../model/labels.ts";
import { aNode, aServiceSpec } from "../../../model/testing/rows.ts";
import { validateNodeSpec } from "../../../model/validate.ts";
import { updateRow } from "../../../store/actions.ts";
import { RouteFixture } from "../../http/control/testing/route-fixture.ts";
import { planLogAssignments } from "../../logs/control/assignments.ts";
import { TransferCluster } from "../../volumes/control/testing/transfer-cluster.ts";
import { findCopy } from "../../volumes/model/copies.ts";
import { balanceWarnings } from "./warnings.ts";

/** Gives n1, n2 and so on one letter each as their zone. `-` stands for none. */
function setZones(fixture: ClusterFixture, zones: string): void {
  for (const [index, zone] of [...zones].entries()) {
    const { id, spec } = fixture.node(`n${index + 1}`);
    fixture.setNode(id, { spec: { ...spec, labels: zone === "-" ? {} : { "shoal.zone": zone } } });
  }
}

test("invalid values are refused", () => {
  for (const zone of ["", "two words", "x".repeat(64)]) {
    const spec = { ...aNode("n1").spec, labels: { "shoal.zone": zone } };
    expect(() => validateNodeSpec(spec)).toThrow("invalid label shoal.zone=");
  }
  expect(() => validateLabelValues("service", { "shoal.balance": "near" })).toThrow(
    "all or nearest",
  );
});

test("the label causes a warning on a service without a load balancer", () => {
  const spec = aServiceSpec("web", { labels: { "shoal.balance": "nearest" } });
  expect(balanceWarnings(spec)).toEqual([]);
  expect(balanceWarnings({ ...spec, endpointMode: "dnsrr" })).toHaveLength(1);
});

test.each([
  ["aAb", "n3"],
  ["aba", "n2"],
  ["a-b", "n3"],
  ["aa-", "n3"],
])(
  "with the zones %s, the standby copy of a volume on n1 goes to %s, and stays",
  async (zones, nodeId) => {
    const cluster = new TransferCluster();
    setZones(cluster.fixture, zones);
    cluster.addVolumes(["db"], { "shoal.volume.standby": "5s" });
    await cluster.run(2_000);
    const first = findCopy(cluster.volume("db"), "standby");
    expect(first?.nodeId).toBe(nodeId);
    setZones(cluster.fixture, nodeId === "n3" ? "aba" : "aab");
    await cluster.run(12_000);
    expect(findCopy(cluster.volume("db"), "standby")?.nodeId).toBe(nodeId);
    expect(findCopy(cluster.volume("db"), "standby")?.takenAt).toBeGreaterThan(first?.takenAt ?? 0);
  },
);

test("the holders of an image in the node's zone come first", async () => {
  const cluster = new TransferCluster();
  const { fixture } = cluster;
  for (const id of ["n1", "n2", "n3"]) fixture.setNode(id, { clusterAddress: `${id}:2377` });
  await cluster.addService("web", [], 3);
  const { image } = fixture.service("web").spec.task.container;
  expect(findNearImageSources(cluster.view, image, "n1")).toEqual([]);
  for (const [zones, near] of [
    ["aab", "n2:2377"],
    ["aba", "n3:2377"],
  ] as const) {
    setZones(fixture, zones);
    expect(findNearImageSources(cluster.view, image, "n1")).toEqual([near]);
    expect(findImageHolders(cluster.view, image, "n1")).toHaveLength(3);
    expect(findImageHolders(cluster.view, image, "n1")[0]).toBe(near);
  }
});

test("the partner for logs is in another zone if there is one", () => {
  const swarm = new RouteFixture();
  for (const id of ["n3", "n4"]) swarm.addNode(id);
  const cluster = requireCluster(swarm.view);
  const spec = { ...cluster.spec, labels: { "shoal.logs.copies": "2" } };
  swarm.commit([updateRow("clusters", cluster, { spec })]);
  const listPartners = (zones: string) => {
    setZones(swarm.cluster, zones);
    return ["n1", "n2", "n3", "n4"].map((id) => planLogAssignments(swarm.view)(id).partner?.nodeId);
  };
  expect(listPartners("aabb")).toEqual(["n3", "n3", "n1", "n1"]);
  expect(listPartners("aaaa")).toEqual(["n2", "n3", "n4", "n1"]);
});
