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
  [{ "shoal.publish.8081": "keep" }, "the service publishes no port 8081 in mode ingress"],
  [{ "shoal.publish.8090": "keep" }, "the service publishes no port 8090 in mode ingress"],
  [{ "shoal.publish.0": "keep" }, "the service publishes no port 0 in mode ingress"],
  [{ "shoal.publish.http": "keep" }, "the service publishes no port http in mode ingress"],
])("%j is rejected", (labels, why) => {
  expect(() => {
    validateLabelValues("service", labels);
    checkClientAddressLabels({ labels, ports });
  }).toThrow(why);
});
