/** Decides whether the commands of a stack's builds run in a user namespace. */
import type { BuildUserNamespace } from "../../../backend/builds.ts";
import { stackExpires } from "../../../manager/common/expiring-stacks.ts";
import { findUserNamespacePolicy } from "../../../manager/common/user-namespace-policy.ts";
import type { View } from "../../../store/types.ts";
import type { UserSpec } from "../model/user.ts";

/** `user` is null for an admin. Without a result, the build follows the node's `userns-remap`. */
export function findBuildNamespace(
  view: View,
  user: UserSpec | null,
  stack: string,
): BuildUserNamespace | undefined {
  const isRequired = findUserNamespacePolicy(view, stack, user?.name) === "required";
  return isRequired || user !== null || stackExpires(view, stack)
    ? { stack, isRequired }
    : undefined;
}
