/** The labels of a service that sleeps, which it does if `shoal.scale` begins with 0. */
import { featureLevels } from "../../../model/feature-level.ts";
import { type LabelDefinition, label } from "../../../model/label-definition.ts";
import * as parse from "../../../model/label-parsers.ts";
import { type IgnoredClients, ignoredClients } from "./ignored-clients.ts";

export const sleepAfter: LabelDefinition<number> = label({
  key: "shoal.sleep.after",
  renamed: { from: "shoal.scale.idle", level: featureLevels.labelNames },
  parser: parse.durationBetween("10s", "30d", "15m"),
  default: "15m",
  targets: ["service"],
  change: "live",
  level: featureLevels.scaling,
  withOlderManager: "refused",
  nodeLevel: null,
  access: "free",
  values: "a duration from `10s` to `30d`",
  effect:
    "The time without clients after which the service [sleeps](../operate/sleep.md), if `shoal.scale` begins with 0.",
});

export const sleepIgnore: LabelDefinition<IgnoredClients | null> = label({
  key: "shoal.sleep.ignore",
  renamed: { from: "shoal.scale.ignore", level: featureLevels.labelNames },
  parser: ignoredClients,
  default: null,
  targets: ["service"],
  change: "live",
  level: featureLevels.scaling,
  withOlderManager: "refused",
  nodeLevel: null,
  access: "free",
  values:
    "a list of subnets, paths and words of the User-Agent, such as `192.0.2.0/24`, `/robots.txt` or `agent:bot`",
  effect: "The clients and requests that neither wake the service nor keep it awake.",
});
