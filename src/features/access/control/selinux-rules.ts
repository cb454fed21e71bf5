/** The right to use the options that have an effect only on nodes with `selinux-enabled`. */
import { type RuleContext, requireGrant } from "./rule.ts";

/** Many Compose files have these options, so a swarm without such a node accepts them from anyone. */
export function checkSelinuxOption(context: RuleContext, attempt: string): void {
  const nodes = [...context.view.table("nodes").all()];
  if (nodes.some(({ description }) => description?.selinux)) {
    requireGrant(context, "unconfined", attempt);
  }
}
