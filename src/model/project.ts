/** Tells the tasks of a Compose project from those of a stack file. */
import { getStack } from "../features/access/model/user.ts";
import { projectLabel } from "./image.ts";
import type { Task } from "./task.ts";

export function isProjectTask({ serviceLabels }: Pick<Task, "serviceLabels">): boolean {
  const project = serviceLabels[projectLabel];
  return project !== undefined && project === getStack(serviceLabels);
}
