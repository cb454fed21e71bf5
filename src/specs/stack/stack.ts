/** A stack: the file that describes it, and how its name becomes part of the names in the swarm. */
import type { Dict, YamlNode } from "./yaml-node.ts";

export const sections = ["services", "networks", "volumes", "secrets", "configs"] as const;
type Section = (typeof sections)[number];
/** The merged files, with every value in the long syntax. */
export type StackFile = { readonly [S in Section]: Dict };

export const stackLabel = "com.docker.stack.namespace";
export const imageLabel = "com.docker.stack.image";

export interface Stack {
  readonly file: StackFile;
  /** The path on this machine, or on a node, that a path of the file means. */
  readonly path: (given: string) => string;
  scoped(name: string): string;
  labels(own: Readonly<Record<string, string>>): Record<string, string>;
}

export function stackOf(name: string, given: Pick<Stack, "file" | "path">): Stack {
  return {
    ...given,
    scoped: (one) => `${name}_${one}`,
    labels: (own) => ({ ...own, [stackLabel]: name }),
  };
}

/** The name of a volume, network, secret or config that is there already; null: the stack makes it. */
export function externalName(defined: YamlNode, key: string): string | null {
  const external = defined.at("external");
  if (!external.value) return null;
  return external.at("name").text() || defined.at("name").text() || key;
}
