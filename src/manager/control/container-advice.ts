/** Names the next step when a container command of Docker is given a service, or a task that sleeps. */
import { command, say } from "../../lib/advice.ts";
import { failure } from "../../lib/errors.ts";
import { isAsleep } from "../../model/sleep.ts";
import type { View } from "../../store/types.ts";
import { findTaskByContainer } from "./task-containers.ts";

/** Returns null unless `reference` is the name of a service. */
export function adviseOnServiceName(view: View, reference: string): string | null {
  const [service] = view.table("services").by("name", reference.toLowerCase());
  if (service === undefined) return null;
  const { name, mode } = service.spec;
  const task =
    mode.kind === "replicated" ? `${name}.1` : `one that "shoal service ps ${name}" lists`;
  return `it is a service, so name a task, such as ${task}, or run "shoal service exec ${name} COMMAND"`;
}

export function refuseSleepingTask(view: View, reference: string): void {
  // Any other reference may mean a standalone container.
  if (!/\.|^[0-9a-f]{12}/.test(reference)) return;
  const task = findTaskByContainer(view, reference);
  const service = view.table("services").get(task?.serviceId ?? "");
  if (service === undefined || task?.oneOff !== undefined || !isAsleep(service)) return;
  const { name } = service.spec;
  throw failure(
    "conflict",
    say`container ${reference} is not running, because service ${name} is asleep; ${command("service exec", name, { rest: [{ placeholder: "COMMAND" }] })} wakes it and runs the command`,
  );
}
