import { expect, test } from "vitest";
import { checkClientAddressLabels, clientAddressMode } from "./client-address.ts";
import { validateLabelValues } from "./labels.ts";
import type { PublishedPort } from "./port.ts";

const port: PublishedPort = {
  name: "",
  protocol: "tcp",
  target: 80,
  published: 8080,
  mode: "ingress",
};
const ports = [
  port,
  { ...port, published: 0 },
  { ...port, published: 8090, mode: "host" as const },
];

test.each([
  [{}, "nat"],
  [{ "shoal.publish": "keep" }, "keep"],
  [{ "shoal.publish.8080": "local" }, "local"],
  [{ "shoal.publish": "keep", "shoal.publish.8080": "nat" }, "nat"],
  [{ "shoal.published": "keep" }, "nat"],
])("%j: port 8080 has mode %s", (labels, mode) => {
  expect(() => checkClientAddressLabels({ labels, ports })).not.toThrow();
  expect(clientAddressMode(labels, port)).toBe(mode);
});

test.each([
  [{ "shoal.publish": "snat" }, "invalid label shoal.publish=snat: expected nat, keep or local"],
  [{ "shoal.publish.8080": "" }, "expected nat, keep or local"],
  [{ "shoal.publish.8081": "keep" }, "the service does not publish port 8081 in ingress mode"],
  [{ "shoal.publish.8090": "keep" }, "the service does not publish port 8090 in ingress mode"],
  [{ "shoal.publish.0": "keep" }, "the service does not publish port 0 in ingress mode"],
  [{ "shoal.publish.http": "keep" }, "the service does not publish port http in ingress mode"],
])("%j is rejected", (labels, why) => {
  expect(() => {
    validateLabelValues("service", labels);
    checkClientAddressLabels({ labels, ports });
  }).toThrow(why);
});
