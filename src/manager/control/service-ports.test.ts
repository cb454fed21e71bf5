// Checks that invalid ports are rejected with Docker's messages when a service is created or
// updated.
import { describe, expect, test } from "vitest";
import { controlFeatures } from "../../features/control-features.ts";
import type { PublishedPort } from "../../model/port.ts";
import type { ServiceSpec } from "../../model/service.ts";
import { aNetwork, aTaskSpec, instant } from "../../model/testing/rows.ts";
import { insertRow } from "../../store/actions.ts";
import { createStore } from "../../store/store.ts";
import { createTestClock } from "../testing/clock.ts";
import { createTestProposer } from "../testing/proposer.ts";
import { createTestRandom } from "../testing/random.ts";
import { testServiceSpec } from "../testing/rows.ts";
import { createService, updateService } from "./services.ts";

function port(published: number, over: Partial<PublishedPort> = {}): PublishedPort {
  return { name: "", protocol: "tcp", target: 80, published, mode: "ingress", ...over };
}
const onHost = aTaskSpec({ networks: [{ target: "host", aliases: [] }] });

function setUp(withIngress = true) {
  const store = createStore(controlFeatures);
  const proposer = createTestProposer(store, createTestClock());
  const random = createTestRandom();
  const ingress = aNetwork("ingress");
  if (withIngress) {
    const spec = { ...ingress.spec, name: "ingress", ingress: true };
    proposer.commit([insertRow("networks", { ...ingress, spec })]);
  }
  const create = (name: string, spec: Partial<ServiceSpec>): string => {
    const made = createService(
      store.view(),
      testServiceSpec({ name, ...spec }),
      random,
      instant(0),
    );
    proposer.commit(made.group);
    return made.id;
  };
  const service = (id: string) =>
    store.view().table("services").get(id) ?? expect.fail(`service ${id} is there`);
  return { store, proposer, random, create, service };
}

describe("a service is rejected", () => {
  test.each<[string, Partial<ServiceSpec>, string]>([
    [
      "a port of another one",
      { ports: [port(18_321, { target: 81 })] },
      "port '18321' is already in use by service 'web' (ID) as an ingress port",
    ],
    [
      "the same in host mode",
      { ports: [port(18_321, { mode: "host" })] },
      "port '18321' is already in use by service 'web' (ID) as an ingress port",
    ],
    [
      "a host port of another one",
      { ports: [port(18_322)] },
      "port '18322' is already in use by service 'web' (ID) as a host-published port",
    ],
    [
      "a port twice",
      { ports: [port(80), port(80, { target: 81 })] },
      "duplicate published ports provided",
    ],
    [
      "ingress ports with dnsrr",
      { endpointMode: "dnsrr", ports: [port(80)] },
      "port published with ingress mode can't be used with dnsrr mode",
    ],
    ["a port beyond the last", { ports: [port(70_000)] }, "invalid port 70000"],
    [
      "ingress ports on the host's network",
      { task: onHost, ports: [port(80)] },
      "cannot publish port 80 in ingress mode",
    ],
    [
      "another number on the host's network",
      { task: onHost, ports: [port(81, { mode: "host" })] },
      "cannot publish port 80 as 81",
    ],
  ])("%s", (_what, spec, words) => {
    const t = setUp();
    const id = t.create("web", { ports: [port(18_321), port(18_322, { mode: "host" })] });
    expect(() => t.create("other", spec)).toThrow(words.replace("ID", id));
  });

  test("ingress ports without an ingress network", () => {
    expect(() => setUp(false).create("web", { ports: [port(80)] })).toThrow(
      "service needs ingress network, but no ingress network is present",
    );
  });
});

test("host-mode ports can repeat, and TCP and UDP ports are independent", () => {
  const t = setUp();
  const ports = [port(80, { mode: "host" }), port(81)];
  t.create("a", { ports });
  t.create("b", { ports: [port(80, { mode: "host" }), port(81, { protocol: "udp" })] });
});

test("a port is allocated immediately, is kept across updates, and is released when it is removed", () => {
  const t = setUp();
  const id = t.create("a", { ports: [port(0), port(80, { target: 81 })] });
  const ports = () => t.service(id).endpoint?.ports.map(({ published }) => published);
  expect(ports()).toEqual([30_000, 80]);
  const { spec, meta } = t.service(id);
  const changed = { ...spec, labels: { a: "b" }, ports: [port(0)] };
  t.proposer.commit(updateService(t.store.view(), id, meta.version, changed, instant(0)).group);
  expect(ports()).toEqual([30_000]);
  t.create("b", { ports: [port(80)] });
});

test("if two services are allocated the same port from one view, only the first is created", () => {
  const t = setUp();
  const groups = ["a", "b"].map(
    (name) =>
      createService(
        t.store.view(),
        testServiceSpec({ name, ports: [port(80)] }),
        t.random,
        instant(0),
      ).group,
  );
  const at = createTestClock().now();
  const { results } = t.store.apply(t.store.view().index + 1, { proposalId: "p", at, groups });
  expect(results.map(({ ok }) => ok)).toEqual([true, false]);
});
