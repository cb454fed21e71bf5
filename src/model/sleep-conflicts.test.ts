import { expect, test } from "vitest";
import type { PublishedPort } from "./port.ts";
import type { ServiceSpec } from "./service.ts";
import { sleepWarnings } from "./sleep-conflicts.ts";
import { aServiceSpec, aTaskSpec } from "./testing/rows.ts";
import { validateServiceSpec } from "./validate.ts";

const task = aTaskSpec({ networks: [{ target: "net", aliases: [] }] });
const port: PublishedPort = {
  name: "",
  protocol: "tcp",
  mode: "ingress",
  published: 81,
  target: 80,
};
const traefik = { "traefik.enable": "true" };
const sleeping = (fields: Partial<ServiceSpec>) =>
  aServiceSpec("web", { ...fields, labels: { "shoal.scale": "0-1", ...fields.labels } });

test.each<[Partial<ServiceSpec>, string]>([
  [{}, "no client can reach it"],
  [{ task, endpointMode: "dnsrr" }, "use the endpoint mode vip"],
  [{ ports: [{ ...port, protocol: "udp" }] }, "port 81 uses UDP"],
  [{ task, ports: [{ ...port, mode: "host" }] }, "only on nodes that run a task"],
  [{ ports: [port], labels: { "shoal.publish": "local" } }, "only on nodes that run a task"],
  [{ task, labels: traefik }, "traefik.swarm.lbswarm=true"],
])("a minimum of 0 is refused for %j", (fields, reason) => {
  expect(() => validateServiceSpec(sleeping(fields))).toThrow(reason);
});

test.each<Partial<ServiceSpec>>([
  { task },
  { ports: [port], labels: { "shoal.publish": "keep" } },
  { labels: { "shoal.http": "a.test:80" } },
  { task, labels: { ...traefik, "traefik.swarm.lbswarm": "true" } },
])("a service with %j can sleep", (fields) => {
  expect(() => validateServiceSpec(sleeping(fields))).not.toThrow();
});

test.each([
  ["192.0.2.0/24", {}, 0],
  ["192.0.2.0/24, /robots.txt", { "shoal.http": "a.test:80" }, 0],
  ["/robots.txt", {}, 1],
])("ignoring %s with the labels %j causes %i warnings", (ignored, others, count) => {
  const labels = { "shoal.sleep.ignore": ignored, ...others };
  expect(sleepWarnings(sleeping({ labels }))).toHaveLength(count);
});
