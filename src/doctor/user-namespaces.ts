/** Reports whether the host can run tasks in a user namespace. */
import { type Finding, type HostFacts, skipped } from "./types.ts";

export function userNamespaceFinding(support: HostFacts["userNamespaces"]): Finding {
  const check = "user namespaces";
  if ("unavailable" in support) return skipped(check, support);
  if (support.problem === null) {
    const limit = support.mapsTmpfs ? "" : " Volumes of the type tmpfs need Linux 6.3 for that.";
    return { check, status: "ok", message: `Containers can run in a user namespace.${limit}` };
  }
  return {
    check,
    status: "note",
    message: `This node gets no task that must have a user namespace: ${support.problem}.`,
    advice:
      "Use Linux 5.19 or later and the built-in runtime, allow user namespaces, and keep the data root on ext4, XFS or Btrfs.",
  };
}
