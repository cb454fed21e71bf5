/** For tests: a cluster with the real orchestrator and scheduler, whose nodes fall silent and return. */
import { present } from "../../lib/assert.ts";
import type { ServiceSpec } from "../../model/service.ts";
import type { Mount, Task, TaskSpec } from "../../model/task.ts";
import { isTerminal } from "../../model/task-state.ts";
import { aMount } from "../../model/testing/rows.ts";
import { updateRow } from "../../store/actions.ts";
import { allocatorController } from "../allocator/allocator.ts";
import { orchestratorControllers } from "../orchestrator/controllers.ts";
import { placementController } from "../placement/placement.ts";
import { testServiceSpec, testTaskSpec } from "./rows.ts";
import { createWorld, type World } from "./world.ts";

export const second = 1_000;
export const minute: number = 60 * second;

export function volume(source: string, options: Record<string, string> = {}): Mount {
  const driver = { name: "local", options };
  return aMount({
    kind: "volume",
    source,
    volume: { noCopy: false, subpath: "", labels: {}, driver },
  });
}

export function specWith(
  mounts: readonly Mount[],
  service: Partial<ServiceSpec> = {},
  task: Partial<TaskSpec> = {},
): ServiceSpec {
  const base = testTaskSpec(task);
  return testServiceSpec({
    task: { ...base, container: { ...base.container, mounts } },
    ...service,
  });
}

/** Creates nodes n1 to nN and the service `web`, and lets its tasks start. */
export async function swarmWith(spec: ServiceSpec, nodes = 3, historyLimit = 5): Promise<World> {
  const world = createWorld(orchestratorControllers, 1, historyLimit, [
    allocatorController,
    placementController,
  ]);
  world.addNodes(...Array.from({ length: nodes }, (_, at) => `n${at + 1}`));
  world.createService("web", spec);
  await world.clock.advance(second);
  return world;
}

export function silence(world: World, ...nodeIds: readonly string[]): void {
  for (const id of nodeIds) {
    world.dark.add(id);
    world.setNode(id, { state: "down" });
  }
}

/** The nodes return with their containers. */
export function reconnect(world: World, ...nodeIds: readonly string[]): void {
  for (const id of nodeIds) {
    world.setNode(id, { state: "ready" });
    world.relight(id);
  }
}

/** A node reports that a task has ended. */
export function end(world: World, { id }: Task, state: "failed" | "complete"): void {
  const task = present(world.store.view().table("tasks").get(id), `task ${id}`);
  const status = { ...task.status, state, appliedAt: world.clock.now() };
  world.proposer.commit([updateRow("tasks", task, { status })]);
}

/** The tasks of `web` that run and are meant to, by slot. */
export function serving(world: World): readonly Task[] {
  return world
    .running("web")
    .filter(({ desired }) => !isTerminal(desired))
    .sort((a, b) => a.slot - b.slot);
}

export function theTask(world: World): Task {
  return present(serving(world)[0], "a running task");
}

export function ids(tasks: readonly Task[]): readonly string[] {
  return tasks.map(({ id }) => id).sort();
}

/** The reasons for which tasks of `web` are pending. */
export function waitReasons(world: World): readonly (string | null)[] {
  return world
    .tasks("web")
    .flatMap(({ status }) => (status.state === "pending" ? [status.error] : []));
}
