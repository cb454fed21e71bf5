/** The host names that the managers choose for the tasks of a project. */
import { sha256 } from "../lib/sha256.ts";
import { parseSlotTemplate } from "./slot-template.ts";
import type { ContainerSpec, Task } from "./task.ts";

/** A DNS label has 63 characters. The hash takes 9, the slot of a global task 26, and a suffix 2. */
const readableLengthMax = 26;

/** The suffixes of the tasks that a slot has at the same time. */
export const hostnameSuffixes: readonly string[] = ["", "-b", "-c", "-d", "-e", "-f", "-g", "-h"];

/** Returns the start of a host name, which is the same for the same `name` and `scope`. */
export function toHostnameBase(name: string, scope: string): string {
  const words = name.toLowerCase().match(/[a-z0-9]+/g) ?? [];
  const readable = words.join("-").slice(0, readableLengthMax).replace(/-$/, "") || "task";
  return `${readable}-${sha256(`${name} ${scope}`).slice(0, 8)}`;
}

export function isGeneratedHostname(hostname: string | null): boolean {
  return hostname !== null && /-[0-9a-f]{8}$/.test(parseSlotTemplate(hostname)?.base ?? "");
}

/** Returns the container spec with the host name that the task has received at its placement. */
export function withTaskHostname(task: Pick<Task, "spec" | "hostnameSuffix">): ContainerSpec {
  const { container } = task.spec;
  if (!task.hostnameSuffix) return container;
  return { ...container, hostname: `${container.hostname}${task.hostnameSuffix}` };
}
