/** The flags of `shoal swarm update` that select the nodes that build. */
import type { FlagSpec, Flags } from "../../../cli/flag.ts";
import { failure } from "../../../lib/errors.ts";
import { formatConstraint, parseConstraints } from "../../../model/constraint.ts";
import type { Labels } from "../../../model/stored.ts";
import { buildConstraints } from "../model/labels.ts";

const [addFlag, removeFlag] = ["build-constraint-add", "build-constraint-rm"];

export const buildConstraintFlags: readonly FlagSpec[] = [
  { name: addFlag, kind: "list", help: "Add a constraint on the nodes that build projects" },
  { name: removeFlag, kind: "list", help: "Remove a constraint on the nodes that build projects" },
];

export function withBuildConstraints(labels: Labels, flags: Flags): Labels {
  const normalize = (texts: readonly string[]) => parseConstraints(texts).map(formatConstraint);
  const [added, removed] = [normalize(flags.list(addFlag)), normalize(flags.list(removeFlag))];
  if (added.length + removed.length === 0) return labels;
  const { [buildConstraints.key]: text, ...others } = labels;
  const current = normalize(text ? text.split(",") : []);
  const unknown = removed.find((constraint) => !current.includes(constraint));
  if (unknown !== undefined) {
    const known = current.length === 0 ? "none" : current.join(", ");
    throw failure(
      "invalid",
      `--${removeFlag} ${unknown}: the swarm's build constraints are ${known}`,
    );
  }
  const next = [...new Set([...current.filter((one) => !removed.includes(one)), ...added])];
  return next.length === 0 ? others : { ...others, [buildConstraints.key]: next.join(",") };
}
