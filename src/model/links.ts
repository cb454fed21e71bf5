/** Legacy links: `--link CONTAINER:ALIAS` on the default bridge network, which gives the linked container the name `/PARENT/ALIAS`. */
import type { Container } from "./container.ts";
import type { HostConfig } from "./host-config.ts";

const defaultNetwork = "bridge";

/** Returns the alias of a link that is written as `CONTAINER:ALIAS`. */
export function linkAlias(link: string): string {
  return link.slice(link.indexOf(":") + 1);
}

function linkTarget(link: string): string {
  return link.slice(0, link.indexOf(":"));
}

/** Returns the container's legacy links. */
export function legacyLinks({
  host: hostConfig,
}: Pick<Container, "host">): readonly { readonly target: string; readonly alias: string }[] {
  const links = hostConfig?.endpoints.find(
    ({ networkName }) => networkName === defaultNetwork,
  )?.links;
  return (links ?? []).map((link) => ({ target: linkTarget(link), alias: linkAlias(link) }));
}

/** Returns the configuration with the target of each legacy link replaced. */
export function withLinkTargets(
  hostConfig: HostConfig,
  replace: (target: string) => string,
): HostConfig {
  const endpoints = hostConfig.endpoints.map((endpoint) =>
    endpoint.networkName === defaultNetwork
      ? {
          ...endpoint,
          links: endpoint.links.map((link) => `${replace(linkTarget(link))}:${linkAlias(link)}`),
        }
      : endpoint,
  );
  return { ...hostConfig, endpoints };
}

/**
 * Maps the name of each linked container to its link names, which have the form `/PARENT/ALIAS`.
 */
export function linkNames(
  containers: readonly Container[],
): ReadonlyMap<string, readonly string[]> {
  const names = new Map<string, string[]>();
  for (const parent of containers) {
    for (const { target, alias } of legacyLinks(parent)) {
      const existing = names.get(target) ?? [];
      existing.push(`/${parent.name}/${alias}`);
      names.set(target, existing);
    }
  }
  return names;
}
