/** Clients' addresses on published ports: labels of a service say whether its tasks see them, on all its ports in mode ingress or on one of them. */
import { invalidLabel, shoalLabels } from "./labels.ts";
import type { PublishedPort } from "./port.ts";
import type { ServiceSpec } from "./service.ts";
import type { Labels } from "./stored.ts";

/** For all ports; `shoal.publish.8080` is for that published port. */
const publishLabel = shoalLabels.publish.key;

/**
 * `nat`: a node's address instead of the client's, as docker has it. `keep`: the client's address, from every node to every task.
 * `local`: the client's address, and each node leads to its own tasks only.
 */
export type ClientAddressMode = typeof shoalLabels.publish.fallback;

/** The mode of one port. The labels were checked when the service was written. */
export function clientAddressMode(
  labels: Labels,
  { published }: Pick<PublishedPort, "published">,
): ClientAddressMode {
  const word = labels[`${publishLabel}.${published}`] ?? labels[publishLabel];
  const { parser, fallback } = shoalLabels.publish;
  return parser.parse(word ?? "") ?? fallback;
}

/** True when a port of the service shows the client's address. */
export function keepsClientAddress({
  labels,
  ports,
}: Pick<ServiceSpec, "labels" | "ports">): boolean {
  return ports.some((port) => port.mode === "ingress" && clientAddressMode(labels, port) !== "nat");
}

/** Throws ShoalError("invalid") if a label names a port that the service does not publish. */
export function checkClientAddressLabels({
  labels,
  ports,
}: Pick<ServiceSpec, "labels" | "ports">): void {
  for (const [label, word] of Object.entries(labels)) {
    if (!label.startsWith(`${publishLabel}.`)) continue;
    const number = label.slice(publishLabel.length + 1);
    const isPublished = ports.some(
      ({ mode, published }) => mode === "ingress" && published > 0 && String(published) === number,
    );
    if (isPublished) continue;
    throw invalidLabel(
      label,
      word,
      `the service publishes no port ${number} in mode ingress; ${publishLabel} is for all its ports`,
    );
  }
}
