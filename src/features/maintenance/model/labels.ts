/** The label that lets a reboot interrupt a service. */
import { featureLevels } from "../../../model/feature-level.ts";
import { type LabelDefinition, label } from "../../../model/label-definition.ts";
import * as parse from "../../../model/label-parsers.ts";

export const reboot: LabelDefinition<"allow" | "wait"> = label({
  key: "shoal.reboot",
  parser: parse.oneOf("allow", "wait"),
  default: "wait",
  targets: ["service"],
  change: "live",
  level: featureLevels.operations,
  withOlderManager: "warning",
  nodeLevel: null,
  access: "free",
  soakValue: "allow",
  values: "`allow`, `wait`",
  effect:
    "`allow` accepts that the [reboot of a node](maintenance.md#when-a-node-is-rebooted) interrupts the service or job.",
});
