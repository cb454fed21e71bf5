/** Finds the reasons why the next client of a service could not wake it. */

import { clientAddressMode } from "./client-address.ts";
import { isClusterNetwork, publishesIngress } from "./endpoint.ts";
import { isRouted } from "./http-routes.ts";
import { labelKey, readLabel, shoalLabels } from "./labels.ts";
import type { ServiceSpec } from "./service.ts";

/** Returns why the service must not sleep, with the change that would allow it, or null. */
export function findSleepConflict(spec: ServiceSpec): string | null {
  const { endpointMode, labels, ports, task } = spec;
  if (endpointMode === "dnsrr") {
    return "its name would have no address while it sleeps; use the endpoint mode vip";
  }
  for (const port of ports) {
    const subject = `port ${port.published || port.target}`;
    if (port.protocol !== "tcp") {
      return `${subject} uses ${port.protocol.toUpperCase()}, and only TCP clients can wait; remove that port`;
    }
    if (port.mode === "host" || clientAddressMode(labels, port) === "local") {
      return `${subject} is open only on nodes that run a task; publish it on every node`;
    }
  }
  if (!task.networks.some(isClusterNetwork) && !publishesIngress(spec) && !isRouted(labels)) {
    return "no client can reach it; give it an overlay network, a published port or the label shoal.http";
  }
  const usesVirtualIp = ["swarm", "docker"].some(
    (provider) => labels[`traefik.${provider}.lbswarm`] === "true",
  );
  if (labels["traefik.enable"] === "true" && !usesVirtualIp) {
    return "Traefik removes the route of a service without tasks; add the label traefik.swarm.lbswarm=true";
  }
  return null;
}

export function sleepWarnings({ labels }: ServiceSpec): string[] {
  const key = labelKey(shoalLabels.sleepIgnore, labels);
  const { paths = [], agents = [] } = readLabel(shoalLabels.sleepIgnore, labels) ?? {};
  if (paths.length + agents.length === 0 || isRouted(labels)) return [];
  return [
    `the paths and User-Agent words of ${key} apply only to HTTP routes, and the service has none; add the label shoal.http, or list the clients' subnets`,
  ];
}
