/**
 * Implements legacy links (`--link`) on the default bridge network, which add /etc/hosts entries
 * and environment variables for the linked container.
 */
import { errorMessage, failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import type { HostConfig } from "../../model/host-config.ts";
import { legacyLinks, withLinkTargets } from "../../model/links.ts";
import { findByReference } from "./lookup.ts";

/**
 * Returns the container with the hosts entries and variables of its links added. Throws Docker's
 * error if a link target is missing, stopped or not on the default network.
 */
export function withLinks(container: Container, containers: readonly Container[]): Container {
  const hosts: string[] = [];
  const env: string[] = [];
  for (const { networkId, networkName, links } of container.host?.endpoints ?? []) {
    // On other networks the embedded resolver handles the alias, so the target does not have to
    // exist yet.
    if (networkName !== "bridge") continue;
    for (const link of links) {
      const [reference = "", alias = reference] = link.split(":");
      const linked = findByReference(containers, reference);
      const path = `/${container.name}/${alias}`;
      if (linked.state !== "running") {
        throw failure(
          "conflict",
          `Cannot link to a non running container: /${linked.name} AS ${path}`,
        );
      }
      const address = linked.networks.find((network) => network.networkId === networkId)?.address;
      if (address === undefined) {
        throw failure(
          "conflict",
          `Cannot link to /${linked.name}, as it does not belong to the default network`,
        );
      }
      hosts.push(`${address} ${[...new Set([alias, linked.hostname, linked.name])].join(" ")}`);
      env.push(...buildLinkVariables(alias, path, address, linked));
    }
  }
  const { spec } = container;
  return {
    ...container,
    spec: { ...spec, hosts: [...spec.hosts, ...hosts], env: [...env, ...spec.env] },
  };
}

/** Returns the link variables for an exec. Links to containers that are not running are skipped. */
export function linkVariables(
  container: Container,
  containers: readonly Container[],
): readonly string[] {
  return legacyLinks(container).flatMap(({ target, alias }) => {
    const linked = containers.find(({ name, state }) => name === target && state === "running");
    const network = linked?.networks.find(({ networkName }) => networkName === "bridge");
    if (linked === undefined || network === undefined) return [];
    return buildLinkVariables(alias, `/${container.name}/${alias}`, network.address, linked);
  });
}

/**
 * Replaces the target of each legacy link with the name of the target container. Throws if a target
 * is missing or uses the host network.
 */
export function resolveLinks(hostConfig: HostConfig, containers: readonly Container[]): HostConfig {
  return withLinkTargets(hostConfig, (reference) => {
    const target = findTarget(containers, reference);
    if (target.hostNetwork) {
      throw failure(
        "invalid",
        "conflicting options: host type networking can't be used with links. This would result in undefined behavior",
      );
    }
    return target.name;
  });
}

function findTarget(containers: readonly Container[], reference: string): Container {
  try {
    return findByReference(containers, reference);
  } catch (error) {
    throw failure(
      "invalid",
      `could not get container for ${reference}: ${errorMessage(error)}`,
      error,
    );
  }
}

/** Returns Docker's environment variables for one link (moby daemon/links). */
function buildLinkVariables(
  alias: string,
  path: string,
  address: string,
  { host: hostConfig, env }: Container,
): readonly string[] {
  const prefix = alias.replaceAll("-", "_").toUpperCase();
  // The lowest TCP port comes first, because `ALIAS_PORT` refers to it.
  const ports = (hostConfig?.exposedPorts ?? [])
    .map((text) => text.split("/") as [string, string])
    .toSorted(
      ([portA, protocolA], [portB, protocolB]) =>
        Number(protocolB === "tcp") - Number(protocolA === "tcp") || Number(portA) - Number(portB),
    );
  const [firstPort] = ports;
  return [
    ...(firstPort === undefined
      ? []
      : [`${prefix}_PORT=${firstPort[1]}://${address}:${firstPort[0]}`]),
    ...ports.flatMap(([port, protocol]) => {
      const name = `${prefix}_PORT_${port}_${protocol.toUpperCase()}`;
      return [
        `${name}=${protocol}://${address}:${port}`,
        `${name}_ADDR=${address}`,
        `${name}_PORT=${port}`,
        `${name}_PROTO=${protocol}`,
      ];
    }),
    ...rangeVariables(prefix, address, ports),
    `${prefix}_NAME=${path}`,
    ...env
      .filter((entry) => entry.includes("=") && !/^(HOME|PATH)=/.test(entry))
      .map((entry) => `${prefix}_ENV_${entry}`),
  ];
}

/** Returns the variables for the first and last port of each port range. `ports` must be sorted. */
function rangeVariables(
  prefix: string,
  address: string,
  ports: readonly (readonly [string, string])[],
): readonly string[] {
  const exposed = new Set(ports.map(([port, protocol]) => `${port}/${protocol}`));
  return ports.flatMap(([port, protocol]) => {
    const isExposed = (number: number) => exposed.has(`${number}/${protocol}`);
    let lastPort = Number(port);
    if (isExposed(lastPort - 1) || !isExposed(lastPort + 1)) return [];
    while (isExposed(lastPort + 1)) lastPort++;
    const name = `${prefix}_PORT_${port}_${protocol.toUpperCase()}`;
    return [
      `${name}_START=${protocol}://${address}:${port}`,
      `${name}_PORT_START=${port}`,
      `${name}_END=${protocol}://${address}:${lastPort}`,
      `${name}_PORT_END=${lastPort}`,
    ];
  });
}
