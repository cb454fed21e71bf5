/** Finds the rights of a task's socket. They come only from the rows, never from the task's node. */

import type { Principal, TaskCredential } from "../../../backend/requests.ts";
import { command, type Message, say } from "../../../lib/advice.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import { taskName } from "../../../model/task.ts";
import { readTaskApiAccess } from "../../../model/task-api.ts";
import { isTerminal } from "../../../model/task-state.ts";
import type { View } from "../../../store/types.ts";
import { AccessDenied, discoveryUser } from "../model/user.ts";
import { hasDelegation } from "./delegation.ts";

/** Throws AccessDenied unless the task is meant to run on the node, and its label is still in effect. */
export function authenticateTask(view: View, credential: TaskCredential): Principal {
  const task = view.table("tasks").get(credential.taskId);
  if (task === undefined || task.nodeId !== credential.nodeId) {
    throw refuse("task on the node", "the task is not assigned to the node that sent the request");
  }
  const name = taskName(task);
  // The desired state counts too, because only the node reports the observed state.
  if (isTerminal(task.desired) || isTerminal(task.status.state)) {
    throw refuse("running task", `task ${name} has been stopped`);
  }
  const access = readTaskApiAccess(task.serviceLabels);
  const service = view.table("services").get(task.serviceId);
  const serviceLabels = service?.spec.labels ?? {};
  const isCurrent =
    readLabel(shoalLabels.api, serviceLabels) === readLabel(shoalLabels.api, task.serviceLabels);
  if (access === null || !isCurrent) {
    throw refuse(
      "label shoal.api",
      `the label shoal.api of service ${task.serviceName} does not apply to task ${name}`,
    );
  }
  if (access.kind === "discover") return { user: discoveryUser, credential, certificate: null };
  const [user] = view.table("users").by("name", access.userName);
  if (user === undefined) {
    throw refuse(
      "existing user",
      `the label shoal.api of service ${task.serviceName} names the user ${access.userName}, which does not exist`,
    );
  }
  if (service !== undefined && hasDelegation(service, user))
    return { user, credential, certificate: null };
  throw refuse(
    "unrevoked user",
    say`user ${access.userName} has been revoked or replaced since service ${task.serviceName} received its rights; if the service is trusted, that user or an admin can restore them with ${command("service update", task.serviceName, { flags: ["--force"] })}`,
  );
}

function refuse(missing: string, reason: Message): AccessDenied {
  return new AccessDenied("forbidden", missing, say`permission denied: ${reason}`);
}
