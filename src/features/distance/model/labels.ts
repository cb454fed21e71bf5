/** The labels that state where a node is, and whether a service's clients prefer near tasks. */
import { featureLevels } from "../../../model/feature-level.ts";
import { type LabelDefinition, label } from "../../../model/label-definition.ts";
import * as parse from "../../../model/label-parsers.ts";

const zoneLengthMax = 63;

/** Case is ignored, as in placement constraints. */
const zoneName: parse.LabelParser<string> = {
  expected: `a name of at most ${zoneLengthMax} letters, digits, dots, dashes and underscores, such as eu-west-1a`,
  parse: (text) =>
    text.length <= zoneLengthMax && /^[\w.-]+$/.test(text) ? text.toLowerCase() : undefined,
};

export const balance: LabelDefinition<"all" | "nearest"> = label({
  key: "shoal.balance",
  parser: parse.oneOf("all", "nearest"),
  default: "all",
  targets: ["service"],
  change: "live",
  level: featureLevels.mesh,
  withOlderManager: "warning",
  nodeLevel: null,
  access: "free",
  neutralValue: "all",
  soakValue: "nearest",
  values: "`all`, `nearest`",
  effect:
    "With `nearest`, clients [prefer tasks on their node or in their zone](zones.md#prefer-the-nearest-task).",
});

export const zone: LabelDefinition<string | null> = label({
  key: "shoal.zone",
  parser: zoneName,
  default: null,
  targets: ["node"],
  change: "live",
  level: featureLevels.mesh,
  withOlderManager: "warning",
  nodeLevel: null,
  access: "admin",
  values: "a name of up to 63 letters, digits, dots, dashes and underscores, such as `eu-west-1a`",
  effect: "States [where the node is](zones.md). Case is ignored.",
});
