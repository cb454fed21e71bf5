/** Lets a slot get tasks with an earlier spec while the service's current one is on trial or waits. */
import { withTaskLabelsOf } from "../../model/label-effects.ts";
import { shoalLabels } from "../../model/labels.ts";
import type { Task } from "../../model/task.ts";
import { sharedDependencies } from "../common/dependencies.ts";
import type { ReconcileContext } from "./context.ts";

export type TaskVersion = Pick<Task, "serviceLabels" | "spec" | "specVersion"> &
  Partial<Pick<Task, "hostPorts">>;

export function withEarlierVersion(
  context: ReconcileContext,
  { serviceLabels, spec: task, specVersion, hostPorts }: TaskVersion,
): ReconcileContext {
  const { service } = context;
  const { key, spellings } = shoalLabels.dependsOn;
  const dependencies = sharedDependencies(serviceLabels, service.spec.labels)
    .map(({ name, condition }) => `${name}:${condition}`)
    .join();
  const labels = Object.fromEntries([
    ...Object.entries(withTaskLabelsOf(serviceLabels, service.spec.labels)).filter(
      ([name]) => !spellings.includes(name),
    ),
    ...(dependencies === "" ? [] : [[key, dependencies]]),
  ]);
  const { ports: current } = service.spec;
  const ports = hostPorts
    ? [...current.filter(({ mode }) => mode !== "host"), ...hostPorts]
    : current;
  const spec = { ...service.spec, labels, task, ports };
  return {
    ...context,
    service: { ...service, spec, specVersion, updateStatus: null, release: null },
    isDirty: () => false,
  };
}
