// Checks that a port change replaces tasks only if the tasks themselves must change.
import { expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import type { PublishedPort } from "../../model/port.ts";
import type { ServiceSpec } from "../../model/service.ts";
import { aNetwork, aStatus, aTask } from "../../model/testing/rows.ts";
import { insertRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import { createTestClock } from "../testing/clock.ts";
import { createTestProposer } from "../testing/proposer.ts";
import { testService, testServiceSpec } from "../testing/rows.ts";
import { isDirty } from "./dirty.ts";

const ingress: PublishedPort = {
  name: "",
  protocol: "tcp",
  target: 80,
  published: 8080,
  mode: "ingress",
};
const host: PublishedPort = { ...ingress, published: 9090, mode: "host" };

test.each<[string, PublishedPort[], Partial<ServiceSpec>, boolean]>([
  ["a label", [ingress], { labels: { a: "b" } }, false],
  ["another published port", [ingress], { ports: [{ ...ingress, published: 8081 }] }, false],
  ["one more ingress port", [ingress], { ports: [ingress, { ...ingress, published: 1 }] }, false],
  ["the first ingress port", [], { ports: [ingress] }, true],
  ["no ingress port any more", [ingress], { ports: [] }, true],
  ["another port in host mode", [host], { ports: [{ ...host, published: 9091 }] }, true],
  ["a port in host mode that stays", [host], { labels: { a: "b" } }, false],
])("a task of a service that is given %s: ports %j, then %j", (_what, ports, change, dirty) => {
  const store = createStore(controlFeatures);
  const proposer = createTestProposer(store, createTestClock());
  const network = aNetwork("ingress");
  const before = testServiceSpec({ ports });
  proposer.commit([
    insertRow("networks", { ...network, spec: { ...network.spec, ingress: true } }),
    insertRow("services", testService("web", { ...before, ...change })),
  ]);
  const attachment = { networkId: "ingress", address: "10.0.0.5", prefixLength: 24 };
  const task = aTask("t", {
    serviceId: "web",
    spec: before.task,
    specVersion: 0,
    status: aStatus({ state: "running" }),
    hostPorts: ports.filter(({ mode }) => mode === "host"),
    attachments: ports.includes(ingress) ? [{ ...attachment, mac: "", aliases: [] }] : [],
  });
  const service = store.view().table("services").get("web") ?? expect.fail("the service is there");
  expect(isDirty(task, service, store.view())).toBe(dirty);
});
