/** The label that selects the nodes that build. */
import { ShoalError } from "../../../lib/errors.ts";
import { parseConstraints } from "../../../model/constraint.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { type LabelDefinition, label } from "../../../model/label-definition.ts";

function parse(text: string): readonly string[] | undefined {
  const expressions = text.split(",").map((expression) => expression.trim());
  try {
    parseConstraints(expressions);
    return expressions;
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    return undefined;
  }
}

export const buildConstraints: LabelDefinition<readonly string[] | null> = label({
  key: "shoal.build.constraints",
  parser: {
    expected: "placement constraints separated by commas, such as node.labels.builder==true",
    parse,
  },
  default: null,
  targets: ["swarm"],
  change: "live",
  level: featureLevels.projects,
  withOlderManager: "refused",
  nodeLevel: null,
  access: "admin",
  flag: "build-constraint-add",
  values: "Placement constraints, separated by commas",
  effect: "Selects the nodes that [build the images of projects](builds.md#builds-on-the-swarm).",
});
