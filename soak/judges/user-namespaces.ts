/** Judges the IDs that the nodes see for the processes and the files of tasks. */
import type { Operator } from "../operator.ts";
import { BrokenPromise } from "../promises.ts";
import type { HostIds } from "../site.ts";
import { isJob, type Service, type SwarmState, stackOf } from "../state.ts";

const waitMsMax = 30_000;

export interface MappedTask {
  readonly containerId: string;
  readonly stack: string;
}

export function hasUserNamespace({ Spec: { Labels = {} } }: Service): boolean {
  return Labels["shoal.userns"] === "on" || "shoal.userns.source" in Labels;
}

/** Returns a problem unless each task has IDs of its own stack, and none of them is the host's root. */
export function findSharedId(
  tasks: readonly MappedTask[],
  processes: HostIds["processes"],
): string | null {
  const seen: { readonly stack: string; readonly first: number; readonly size: number }[] = [];
  for (const { containerId, stack } of tasks) {
    const own = processes.filter((one) => one.containerId === containerId);
    if (own.length === 0) return `container ${containerId} has no process`;
    if (own.some(({ ids }) => ids.includes(0))) return `a process of ${containerId} has the ID 0`;
    for (const { first, size } of own.flatMap(({ ranges }) => ranges)) {
      if (first === 0) return `container ${containerId} can use the ID 0`;
      const other = seen.find(
        (one) => one.stack !== stack && one.first < first + size && first < one.first + one.size,
      );
      if (other !== undefined) return `the stacks ${other.stack} and ${stack} share IDs`;
      seen.push({ stack, first, size });
    }
  }
  return null;
}

/** The application changes no owner, so a foreign file has got an ID of a namespace. */
export function checkOwners(node: string, { foreignFiles }: HostIds): void {
  if (foreignFiles.length === 0) return;
  const details = `${node}:\n${foreignFiles.join("\n")}`;
  throw new BrokenPromise("owners", "a file of a volume has changed its owner", details);
}

/** Inspects the nodes that have a managed volume, or a task with a user namespace. */
export async function checkUserNamespaces(operator: Operator): Promise<void> {
  const { site } = operator;
  if (site.readHostIds === undefined || site.isEarlierBuild) return;
  const findProblem = async (state: SwarmState) => {
    const tasks = state.services
      .filter((service) => hasUserNamespace(service) && !isJob(service))
      .flatMap((service) => {
        const stack = stackOf(service) ?? service.Spec.Name;
        return state.runningTasks(service).map((task) => ({ ...state.place(task), stack }));
      });
    const problems = operator.healthyNodes.map(async (node) => {
      const local = tasks.filter((task) => task.node === node);
      const isUsed = local.length > 0 || state.volumes.some(({ Node }) => Node === node);
      const found = isUsed ? await site.readHostIds?.(node).catch(String) : undefined;
      if (typeof found !== "object") return found ?? null;
      checkOwners(node, found);
      const problem = findSharedId(local, found.processes);
      return problem && `${node}: ${problem}`;
    });
    return (await Promise.all(problems)).find((problem) => problem !== null) ?? null;
  };
  await operator.expect("host-ids", "a task lacks IDs of its own stack", findProblem, waitMsMax);
}
