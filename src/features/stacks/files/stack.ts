/** A stack, which combines a stack file with the name that prefixes its objects in the swarm. */
import { type Report, throwProblem } from "./problems.ts";
import type { Dict, YamlNode } from "./yaml-node.ts";

export const sections = ["services", "networks", "volumes", "secrets", "configs"] as const;
type Section = (typeof sections)[number];
/** The merged files, with every value in the long syntax. */
export type StackFile = { readonly [S in Section]: Dict };

export const stackLabel = "com.docker.stack.namespace";
export const imageLabel = "com.docker.stack.image";

export interface Stack {
  readonly file: StackFile;
  /** Resolves a path from the stack file to an absolute path. */
  readonly path: (path: string) => string;
  readonly report: Report;
  scopedName(name: string): string;
  /** Returns the name of a service or network. */
  dnsName(name: string): string;
  labels(labels: Readonly<Record<string, string>>): Record<string, string>;
}

export function createStack(
  name: string,
  source: Pick<Stack, "file" | "path">,
  report: Report = throwProblem,
): Stack {
  return {
    ...source,
    report,
    scopedName: (key) => `${name}_${key}`,
    dnsName: (key) => `${name}_${key}`,
    labels: (labels) => ({ ...labels, [stackLabel]: name }),
  };
}

/**
 * Returns the name of an external volume, network, secret or config, or null if the stack creates
 * the object.
 */
export function externalName(definition: YamlNode, key: string): string | null {
  const external = definition.child("external");
  if (!external.value) return null;
  return external.child("name").text() || definition.child("name").text() || key;
}
