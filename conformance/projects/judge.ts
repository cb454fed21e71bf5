/** Gives one Compose file to Compose and to Shoal, and compares the results. */
import { dirname, relative } from "node:path";
import type { LoneNode } from "../../cluster-tests/lib/lone-node.ts";
import { toObjectName } from "../../src/features/stacks/project/names.ts";
import { createContainers, createExternalObjects, type Project, readProject } from "./compose.ts";
import { type Difference, unset } from "./intended.ts";
import { planProject } from "./plan.ts";
import { clearSandbox } from "./sandbox.ts";
import type { Settings } from "./settings.ts";
import { readTaskSettings } from "./task.ts";

export type Verdict =
  | {
      readonly kind: "refused by Compose" | "not planned" | "not compared";
      readonly causes: readonly string[];
    }
  | { readonly kind: "compared"; readonly differences: ReadonlyMap<string, readonly Difference[]> };

/** `compose` is the path of the program. */
export async function judgeProject(
  node: LoneNode,
  compose: string,
  file: string,
): Promise<Verdict> {
  const project = await readProject(node, compose, file);
  if (typeof project === "string") return { kind: "refused by Compose", causes: [project] };
  try {
    await createExternalObjects(node, project);
    const plan = await planProject(node, file);
    if (plan.problems.length > 0) return { kind: "not planned", causes: plan.problems };
    const containers = await createContainers(node, compose, file, project);
    if (typeof containers === "string") return { kind: "not compared", causes: [containers] };
    const keys = new Map(
      Object.keys(project.services ?? {}).map((key) => [toObjectName(project.name, key), key]),
    );
    const tasks = new Map(
      plan.services.map(({ Name = "", ...spec }) => [
        keys.get(Name) ?? Name,
        readTaskSettings({ Name, ...spec }),
      ]),
    );
    for (const settings of containers.values()) renameNetworks(settings, project);
    const names = new Set([...containers.keys(), ...tasks.keys()]);
    const differences = [...names].map(
      (name) => [name, compare(containers.get(name), tasks.get(name), dirname(file))] as const,
    );
    return { kind: "compared", differences: new Map(differences) };
  } finally {
    await clearSandbox(node);
  }
}

/** The name of a swarm's network is one DNS label, so it has no dot and at most 63 characters. */
function renameNetworks(settings: Settings, { name: stack, networks = {} }: Project): void {
  for (const [key, { name }] of Object.entries(networks)) {
    if (name !== `${stack}_${key}`) continue;
    for (const [setting, value] of [...settings]) {
      if (!/^(network|name) /.test(setting) || !setting.endsWith(` ${name}`)) continue;
      settings.delete(setting);
      settings.set(setting.slice(0, -name.length) + toObjectName(stack, key), value);
    }
  }
}

function compare(
  compose: Settings | undefined,
  shoal: Settings | undefined,
  directory: string,
): Difference[] {
  const shorten = (value: string) =>
    value.replace(/(?<=^bind r[ow] (?:\w+ )?)\/.*/, (path) => toProjectPath(path, directory));
  const read = (setting: string) => ({
    setting,
    compose: shorten(compose?.get(setting) ?? unset),
    shoal: shorten(shoal?.get(setting) ?? unset),
  });
  if (compose === undefined && shoal?.get("replicas") === "0") return [];
  if (compose === undefined || shoal === undefined) return [read("replicas")];
  return [...new Set([...compose.keys(), ...shoal.keys()])]
    .map(read)
    .filter((item) => item.compose !== item.shoal);
}

/** Compose has resolved every path. One that is near the project is taken to have been relative. */
function toProjectPath(path: string, directory: string): string {
  const isNear = path.startsWith(`${directory.split("/").slice(0, 3).join("/")}/`);
  return isNear ? `./${relative(directory, path)}` : path;
}
