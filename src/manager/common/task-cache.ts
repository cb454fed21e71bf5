/** Caches a value that is derived from all tasks of a service. */
import type { Service } from "../../model/service.ts";
import type { View } from "../../store/types.ts";

interface Entry<T> {
  readonly tasks: object;
  readonly nodes: object;
  readonly value: T;
}

/**
 * A value is valid until the service, one of its tasks, or a node that is not ready changes.
 * Periodic work therefore reads only the tasks of services that have changed.
 */
export class TaskCache<T> {
  readonly #entries = new WeakMap<Service, Entry<T>>();

  get(service: Service, view: View): T | undefined {
    const entry = this.#entries.get(service);
    if (entry === undefined) return undefined;
    const { tasks, nodes } = readStamps(service, view);
    return entry.tasks === tasks && entry.nodes === nodes ? entry.value : undefined;
  }

  set(service: Service, view: View, value: T): void {
    this.#entries.set(service, { ...readStamps(service, view), value });
  }
}

function readStamps({ id }: Service, view: View): { tasks: object; nodes: object } {
  return {
    tasks: view.table("tasks").stamp("service", id),
    nodes: view.table("nodes").stamp("unready", "yes"),
  };
}
