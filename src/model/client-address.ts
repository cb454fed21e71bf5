/**
 * Service labels that control whether tasks see the client's IP address on ingress ports. A label
 * applies to all ports or to one port.
 */
import { invalidLabel, shoalLabels } from "./labels.ts";
import type { PublishedPort } from "./port.ts";
import type { ServiceSpec } from "./service.ts";
import type { Labels } from "./stored.ts";

/**
 * This label applies to all ports. With a suffix, as in `shoal.publish.8080`, it applies to that
 * published port.
 */
const publishLabel = shoalLabels.publish.key;

/**
 * - `nat`: tasks see a node's address instead of the client's, as in Docker.
 * - `keep`: tasks see the client's address, and every node routes to every task.
 * - `local`: tasks see the client's address, and each node routes only to its own tasks.
 */
export type ClientAddressMode = typeof shoalLabels.publish.fallback;

/** Returns the mode of one port. The labels were validated when the service was stored. */
export function clientAddressMode(
  labels: Labels,
  { published }: Pick<PublishedPort, "published">,
): ClientAddressMode {
  const value = labels[`${publishLabel}.${published}`] ?? labels[publishLabel];
  const { parser, fallback } = shoalLabels.publish;
  return parser.parse(value ?? "") ?? fallback;
}

/** Returns whether any port of the service preserves the client's address. */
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
  for (const label of Object.keys(labels)) {
    if (!label.startsWith(`${publishLabel}.`)) continue;
    const portText = label.slice(publishLabel.length + 1);
    const isPublished = ports.some(
      ({ mode, published }) =>
        mode === "ingress" && published > 0 && String(published) === portText,
    );
    if (isPublished) continue;
    throw invalidLabel(
      label,
      labels[label] ?? "",
      `the service does not publish port ${portText} in ingress mode; use ${publishLabel} to configure all ports`,
    );
  }
}
