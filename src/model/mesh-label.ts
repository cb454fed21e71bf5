/** The label that switches the mesh on. */
import { featureLevels } from "./feature-level.ts";
import { type LabelDefinition, label } from "./label-definition.ts";
import { boolean } from "./label-parsers.ts";

export const meshLabel: LabelDefinition<boolean> = label({
  key: "shoal.mesh",
  targets: ["swarm"],
  parser: { ...boolean, expected: "on or off" },
  fallback: false,
  change: "live",
  level: featureLevels.mesh,
  withOlderManager: "refused",
  nodeLevel: null,
  neutralValue: "off",
});
