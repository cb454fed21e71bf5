/** The label that switches the mesh on. */
import { featureLevels } from "../../../model/feature-level.ts";
import { type LabelDefinition, label } from "../../../model/label-definition.ts";
import * as parse from "../../../model/label-parsers.ts";

export const mesh: LabelDefinition<boolean> = label({
  key: "shoal.mesh",
  parser: { ...parse.boolean, expected: "on or off" },
  default: "off",
  targets: ["swarm"],
  change: "live",
  level: featureLevels.mesh,
  withOlderManager: "refused",
  nodeLevel: null,
  access: "admin",
  neutralValue: "off",
  flag: "mesh",
  values: "`on`, `off`",
  effect: "Connects the nodes through an [encrypted mesh](../operate/mesh.md).",
});
