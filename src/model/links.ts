/** Legacy links: `--link CONTAINER:ALIAS` on the default bridge network, which gives the linked container the name `/PARENT/ALIAS`. */
import type { Container } from "./container.ts";
import type { HostConfig } from "./host-config.ts";

const defaultNetwork = "bridge";

/** Returns the alias of a link that is written as `CONTAINER:ALIAS`. */
export function aliasOf(link: string): string {
  return link.slice(link.indexOf(":") + 1);
}

function targetOf(link: string): string {
  return link.slice(0, link.indexOf(":"));
}

/** Returns the container's legacy links. */
export function legacyLinks({
  host,
}: Pick<Container, "host">): readonly { readonly target: string; readonly alias: string }[] {
  const links = host?.endpoints.find(({ networkName }) => networkName === defaultNetwork)?.links;
  return (links ?? []).map((link) => ({ target: targetOf(link), alias: aliasOf(link) }));
}

/** Returns the configuration with the target of each legacy link replaced. */
export function withLinkTargets(host: HostConfig, replace: (target: string) => string): HostConfig {
  const endpoints = host.endpoints.map((endpoint) =>
    endpoint.networkName === defaultNetwork
      ? {
          ...endpoint,
          links: endpoint.links.map((link) => `${replace(targetOf(link))}:${aliasOf(link)}`),
        }
      : endpoint,
  );
  return { ...host, endpoints };
}

/** Returns the names `/PARENT/ALIAS` of every linked container, by its own name. */
export function linkNames(
  containers: readonly Container[],
): ReadonlyMap<string, readonly string[]> {
  const names = new Map<string, string[]>();
  for (const parent of containers) {
    for (const { target, alias } of legacyLinks(parent)) {
      const known = names.get(target) ?? [];
      known.push(`/${parent.name}/${alias}`);
      names.set(target, known);
    }
  }
  return names;
}
