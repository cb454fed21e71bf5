/** The label of a service that follows the tag of its image. */
import { featureLevels } from "../../../model/feature-level.ts";
import { type LabelDefinition, label } from "../../../model/label-definition.ts";
import { lookupInterval } from "./followed-tag.ts";

export const pullPolicy: LabelDefinition<number | null> = label({
  key: "shoal.pull_policy",
  parser: lookupInterval,
  default: null,
  targets: ["service"],
  change: "live",
  level: featureLevels.projects,
  withOlderManager: "refused",
  nodeLevel: null,
  access: "free",
  soakValue: "daily",
  values:
    "`daily`, `weekly`, or an interval of at least 10 seconds, such as `every_12h` or `every_1d12h`",
  effect:
    "The leader [looks up the tag](images.md#follow-a-tag) of the service's image at this interval, and deploys a new digest.",
});
