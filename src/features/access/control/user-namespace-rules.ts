/** The rights that a user needs for containers with the host's IDs. */

import {
  findUserNamespacePolicy,
  lacksRequiredUserNamespace,
} from "../../../manager/common/user-namespace-policy.ts";
import { describeUnapplied } from "../../../manager/user-namespace-warnings.ts";
import { shoalLabels } from "../../../model/labels.ts";
import type { Task } from "../../../model/task.ts";
import { userNamespaceOfTask } from "../../../model/task-user-namespace.ts";
import { deny, stackLabel } from "../model/user.ts";
import { type RuleContext, requireGrant } from "./rule.ts";

/** `shoal.userns=off` is free where the service would have the host's IDs without it. */
export function checkUserNamespaceLabel(text: string, context: RuleContext): void {
  if (shoalLabels.userNamespace.parser.parse(text) !== false) return;
  const { user, view, stack, name } = context;
  const attempt = 'use shoal.userns=off or "userns_mode: host"';
  const policy = findUserNamespacePolicy(view, stack);
  if (policy === "required") {
    const reason = `an admin requires a user namespace in stack ${stack}; remove that setting`;
    throw deny(user, "user namespace", `${attempt} in ${name}: ${reason}`);
  }
  const hasRemap = [...view.table("nodes").all()].some(
    ({ description }) => description?.userNamespaces?.isRemapped,
  );
  if (policy !== null || hasRemap) requireGrant(context, "unconfined", attempt);
}

/** A task from before a requirement keeps running, but the user can start nothing new in it. */
export function checkTaskUserNamespace(task: Task, { user, view, name, stack }: RuleContext): void {
  if (task.status.state === "running" && userNamespaceOfTask(task)?.kind === "private") return;
  if (!lacksRequiredUserNamespace(view, { ...task.serviceLabels, [stackLabel]: stack })) return;
  const service = view.table("services").get(task.serviceId);
  const [advice = "wait until the update has replaced them"] = service
    ? describeUnapplied(view, service.spec)
    : [];
  throw deny(
    user,
    "user namespace",
    `access the containers of ${name}: an admin requires a user namespace, and they have none: ${advice}`,
  );
}
