/** Finds the volumes that no container may be using, and that a service needs when it wakes. */
import { localVolumes } from "../../../model/task-volumes.ts";
import { stableName } from "../../../model/volume-declarations.ts";
import type { AssignedTask } from "../../../wire/session.ts";

/** Returns the names of the services by volume name. */
export function findKeptVolumes(tasks: Iterable<AssignedTask>): ReadonlyMap<string, string> {
  const serviceNames = new Map<string, string>();
  for (const task of tasks) {
    if (task.hasSlept !== true) continue;
    for (const source of localVolumes(task.spec.container)) {
      const name = stableName(source, task);
      if (name !== null) serviceNames.set(name, task.serviceName);
    }
  }
  return serviceNames;
}
