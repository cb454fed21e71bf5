/** Other containers that one reaches by names of its own (`--link`) on the default network: lines of its /etc/hosts, and docker's variables. */
import { errorMessage, failure } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import type { HostConfig } from "../../model/host-config.ts";
import { legacyLinks, withLinkTargets } from "../../model/links.ts";
import { findByReference } from "./lookup.ts";

/** The container as it starts, with what its links add. Throws in docker's words when one of them leads nowhere. */
export function withLinks(container: Container, containers: readonly Container[]): Container {
  const hosts: string[] = [];
  const env: string[] = [];
  for (const { networkId, networkName, links } of container.host?.endpoints ?? []) {
    // Elsewhere the resolver knows the alias, also before the other is there.
    if (networkName !== "bridge") continue;
    for (const link of links) {
      const [reference = "", alias = reference] = link.split(":");
      const other = findByReference(containers, reference);
      const path = `/${container.name}/${alias}`;
      if (other.state !== "running") {
        throw failure(
          "conflict",
          `Cannot link to a non running container: /${other.name} AS ${path}`,
        );
      }
      const address = other.networks.find((network) => network.networkId === networkId)?.address;
      if (address === undefined) {
        throw failure(
          "conflict",
          `Cannot link to /${other.name}, as it does not belong to the default network`,
        );
      }
      hosts.push(`${address} ${[...new Set([alias, other.hostname, other.name])].join(" ")}`);
      env.push(...variablesOf(alias, path, address, other));
    }
  }
  const { spec } = container;
  return {
    ...container,
    spec: { ...spec, hosts: [...spec.hosts, ...hosts], env: [...env, ...spec.env] },
  };
}

/** Returns the link variables for an exec. Links to containers that are not running are left out. */
export function linkVariables(
  container: Container,
  containers: readonly Container[],
): readonly string[] {
  return legacyLinks(container).flatMap(({ target, alias }) => {
    const other = containers.find(({ name, state }) => name === target && state === "running");
    const network = other?.networks.find(({ networkName }) => networkName === "bridge");
    if (other === undefined || network === undefined) return [];
    return variablesOf(alias, `/${container.name}/${alias}`, network.address, other);
  });
}

/** Returns the configuration with each legacy link leading to its container's name. Throws if a link cannot work. */
export function resolveLinks(host: HostConfig, containers: readonly Container[]): HostConfig {
  return withLinkTargets(host, (reference) => {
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

/** Docker's variables for one link (moby daemon/links). */
function variablesOf(
  alias: string,
  path: string,
  address: string,
  { host, env }: Container,
): readonly string[] {
  const prefix = alias.replaceAll("-", "_").toUpperCase();
  // The lowest TCP port comes first, because `ALIAS_PORT` names it.
  const ports = (host?.exposedPorts ?? [])
    .map((text) => text.split("/") as [string, string])
    .toSorted(
      ([a, one], [b, other]) =>
        Number(other === "tcp") - Number(one === "tcp") || Number(a) - Number(b),
    );
  const [first] = ports;
  return [
    ...(first === undefined ? [] : [`${prefix}_PORT=${first[1]}://${address}:${first[0]}`]),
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

/** Returns the variables that name the first and the last port of each range. `ports` is sorted. */
function rangeVariables(
  prefix: string,
  address: string,
  ports: readonly (readonly [string, string])[],
): readonly string[] {
  const exposed = new Set(ports.map(([port, protocol]) => `${port}/${protocol}`));
  return ports.flatMap(([port, protocol]) => {
    const has = (number: number) => exposed.has(`${number}/${protocol}`);
    let last = Number(port);
    if (has(last - 1) || !has(last + 1)) return [];
    while (has(last + 1)) last++;
    const name = `${prefix}_PORT_${port}_${protocol.toUpperCase()}`;
    return [
      `${name}_START=${protocol}://${address}:${port}`,
      `${name}_PORT_START=${port}`,
      `${name}_END=${protocol}://${address}:${last}`,
      `${name}_PORT_END=${last}`,
    ];
  });
}
