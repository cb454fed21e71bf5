/** The labels that decide where tasks run, and when they move. */
import { featureLevels } from "../feature-level.ts";
import { type LabelDefinition, label } from "../label-definition.ts";
import * as parse from "../label-parsers.ts";

const common = {
  targets: ["service"],
  level: featureLevels.secrets,
  withOlderManager: "warning",
  nodeLevel: null,
} as const;

export const affinity: LabelDefinition<readonly string[] | null> = label({
  ...common,
  key: "shoal.affinity",
  parser: parse.serviceNames,
  default: null,
  change: "next-task",
  access: "free",
  values: "a list of service names, such as `db,cache`",
  effect:
    "[Places tasks](services.md#placement) only on nodes that run a task of each of these services.",
});

export const antiAffinity: LabelDefinition<readonly string[] | null> = label({
  ...common,
  key: "shoal.anti-affinity",
  parser: parse.serviceNames,
  default: null,
  change: "next-task",
  access: "checked",
  values: "a list of service names, such as `db,cache`",
  effect: "[Never places tasks](services.md#placement) on a node with tasks of these services.",
});

export const placement: LabelDefinition<"spread" | "binpack"> = label({
  ...common,
  key: "shoal.placement",
  parser: parse.oneOf("spread", "binpack"),
  default: "spread",
  change: "next-task",
  access: "free",
  soakValue: "binpack",
  values: "`spread`, `binpack`",
  effect: "Selects the [placement strategy](services.md#placement).",
});

export const priority: LabelDefinition<number> = label({
  ...common,
  key: "shoal.priority",
  parser: parse.integer(-1_000, 1_000),
  default: "0",
  change: "live",
  access: "checked",
  values: "an integer from `-1000` to `1000`",
  effect: "[Evicts tasks of a lower priority](services.md#placement) when no node has capacity.",
});

export const sticky: LabelDefinition<boolean> = label({
  ...common,
  key: "shoal.placement.sticky",
  renamed: { from: "shoal.sticky", level: featureLevels.labelNames },
  parser: parse.boolean,
  default: "false",
  change: "live",
  access: "free",
  values: "`true`, `false`",
  effect: "[Keeps each slot on the node](services.md#placement) where it first ran.",
});

export const rebalance: LabelDefinition<"auto" | "off" | null> = label({
  ...common,
  key: "shoal.rebalance",
  parser: parse.autoOrOff,
  default: null,
  targets: ["service", "swarm"],
  change: "live",
  access: "free",
  soakValue: "auto",
  values: "`auto`, `off`",
  effect:
    "[Moves tasks](services.md#rebalance-tasks) when a node joins or returns. A service without the label follows the swarm, where the default is `off`.",
});

export const drain: LabelDefinition<"start-first" | "stop-first" | null> = label({
  ...common,
  key: "shoal.drain",
  parser: parse.oneOf("start-first", "stop-first"),
  default: null,
  change: "live",
  access: "free",
  soakValue: "start-first",
  values: "`start-first`, `stop-first`",
  effect:
    "Sets [the order in which tasks leave a drained node](nodes.md#drains-and-removals). Without it, the update order applies. With `stop-first`, a task that loses its node is replaced even if the restart condition is `none`.",
});

export const dataWait: LabelDefinition<number | null> = label({
  ...common,
  key: "shoal.data-wait",
  parser: parse.durationMs,
  default: null,
  targets: ["service", "swarm"],
  change: "live",
  level: featureLevels.stagedFailover,
  access: "free",
  flag: "data-wait",
  values: "a duration, such as `10m`",
  effect:
    "Sets how long a task [waits for the node that has its volumes](failover.md#tasks-with-ordinary-volumes).",
});

export const nodeGrace: LabelDefinition<number | null> = label({
  ...common,
  key: "shoal.node-grace",
  parser: parse.durationMs,
  default: null,
  targets: ["service", "swarm"],
  change: "live",
  level: featureLevels.stagedFailover,
  access: "free",
  flag: "node-grace",
  soakValue: "20s",
  values: "a duration, such as `2m`",
  effect:
    "Sets how long a silent node can [return and keep its containers](../concepts/failures.md#a-node-stops-responding) even if replacements are running.",
});

export const exclusive: LabelDefinition<"wait" | number | null> = label({
  ...common,
  key: "shoal.exclusive",
  parser: parse.waitOrLeaseMs,
  default: null,
  change: "replaces-task",
  level: featureLevels.storage,
  withOlderManager: "refused",
  nodeLevel: featureLevels.storage,
  access: "free",
  // The managers enforce `wait` by themselves. Only a lease is part of the task.
  taskPart: (value) => (value === "wait" ? null : value),
  values: "`wait`, or a duration from `10s` to `1h`",
  effect:
    "[Never runs two tasks of a slot at the same time](exclusive.md), even if a node is unreachable. Only a change that involves a lease replaces tasks.",
});
