/**
 * Runs a playbook with the modules of community.docker twice. The modules compare their arguments
 * with what the engine returns, so the second run must report no change.
 */
import { cp } from "node:fs/promises";
import { join } from "node:path";
import { checkout } from "../../cluster-tests/lib/command.ts";
import type { LoneNode } from "../../cluster-tests/lib/lone-node.ts";
import { dockerConfigOf, homeOf, runClient, withEngine } from "./client-run.ts";
import type { EngineName } from "./engines.ts";
import { configurePlugins, defaultPlugins, installPython } from "./installed.ts";

const packages = ["ansible-core==2.19.15", "docker==7.2.0", "jsondiff==2.2.1"];
/** Holds community.docker 5.4, which also supports the older ansible-core that Python 3.11 runs. */
const collections = ["--no-deps", "--ignore-requires-python", "ansible==14.5.0"];

interface Report {
  readonly plays: readonly {
    readonly tasks: readonly {
      readonly task: { readonly name: string };
      readonly hosts: { readonly localhost: Result };
    }[];
  }[];
}
interface Result {
  readonly changed?: boolean;
  readonly failed?: boolean;
  readonly msg?: unknown;
  readonly diff?: unknown;
  readonly changes?: unknown;
  readonly actions?: unknown;
}
type Task = Result & { readonly name: string };

/** Returns true if each task changes something in the first run, and nothing in the second. */
export async function runAnsible(
  say: (line: string) => void,
  engine: EngineName,
): Promise<boolean> {
  const python = await installPython("ansible", packages, collections);
  return await withEngine(engine, async (node) => {
    await configurePlugins(dockerConfigOf(node), defaultPlugins);
    await cp(join(checkout, "conformance/clients/ansible"), homeOf(node), { recursive: true });
    for (const [run, mustChange] of [
      ["first", true],
      ["second", false],
    ] as const) {
      const tasks = await play(node, python);
      const wrong = tasks.filter(({ failed, changed = false }) => failed || changed !== mustChange);
      for (const task of wrong) say(`  ${task.name}: ${describe(task)}`);
      const changed = tasks.filter((task) => task.changed).length;
      say(`ansible, ${run} run: ${tasks.length} tasks, ${changed} changed, ${wrong.length} wrong`);
      if (wrong.length > 0) return false;
    }
    return true;
  });
}

async function play(node: LoneNode, python: string): Promise<readonly Task[]> {
  const { code, out, err } = await runClient(
    node,
    [
      ...[join(python, "bin/ansible-playbook"), "--diff", "--inventory", "localhost,"],
      ...["-e", `ansible_python_interpreter=${join(python, "bin/python")}`],
      ...["-e", `address=${node.address}`, "playbook.yml"],
    ],
    { ANSIBLE_STDOUT_CALLBACK: "ansible.posix.json", ANSIBLE_PIPELINING: "true" },
  );
  const { plays }: Report = out.startsWith("{") ? JSON.parse(out) : { plays: [] };
  const tasks = plays.flatMap((play) =>
    play.tasks.map(({ task, hosts }) => ({ ...hosts.localhost, name: task.name })),
  );
  if (tasks.length === 0 || (code !== 0 && !tasks.some(({ failed }) => failed))) {
    throw new Error(`ansible-playbook exited with code ${code}: ${err || out}`);
  }
  return tasks;
}

function describe({ failed, changed, msg, diff, changes, actions }: Task): string {
  if (failed) return `failed: ${JSON.stringify(msg)}`;
  return changed ? `changed: ${JSON.stringify({ diff, changes, actions })}` : "changed nothing";
}
