/** The labels of network policy. */
import { featureLevels } from "../../../model/feature-level.ts";
import { type LabelDefinition, label } from "../../../model/label-definition.ts";
import * as parse from "../../../model/label-parsers.ts";
import { type AllowRule, allowFromRules } from "./allow-from.ts";

const networkPolicy: parse.LabelParser<"stack" | "http"> = {
  ...parse.oneOf("stack", "http"),
  valueLevel: (value) => (value === "http" ? featureLevels.http : undefined),
};

export const allowFrom: LabelDefinition<readonly AllowRule[] | null> = label({
  key: "shoal.allow-from",
  restricts: "tasks",
  parser: allowFromRules,
  default: null,
  targets: ["service"],
  change: "live",
  level: featureLevels.accessControl,
  withOlderManager: "refused",
  nodeLevel: featureLevels.accessControl,
  // The label decides only which clients reach the user's own service.
  access: "free",
  nodeFeature: "network policy",
  values:
    "a list of clients such as `api`, `shop_api`, `shop_*`, `shop_api:80` or `shop_api:53/udp`",
  effect: "Accepts connections [only from these clients](networks.md#network-policy).",
});

export const policy: LabelDefinition<"stack" | "http" | null> = label({
  key: "shoal.policy",
  parser: networkPolicy,
  default: null,
  targets: ["network"],
  change: "live",
  level: featureLevels.accessControl,
  withOlderManager: "refused",
  nodeLevel: featureLevels.accessControl,
  access: "checked",
  nodeFeature: "network policy",
  values: "`stack`, `http`",
  effect:
    "[Separates the stacks](../operate/network-policy.md) on an overlay network, or makes it [the network of the HTTP proxy](http.md#the-network).",
});
