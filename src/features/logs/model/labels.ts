/** The labels that configure the archive of task logs. */

import { ShoalError } from "../../../lib/errors.ts";
import { parseConstraints } from "../../../model/constraint.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { type LabelDefinition, label } from "../../../model/label-definition.ts";
import * as parse from "../../../model/label-parsers.ts";

const retention: parse.LabelParser<number> = {
  ...parse.durationMs,
  expected: "a duration such as 12h or 30d",
};

const constraints: parse.LabelParser<readonly string[]> = {
  expected: "constraints that are separated by commas, such as node.role==manager",
  parse(text) {
    try {
      parseConstraints(text.split(","));
      return text.split(",");
    } catch (error) {
      if (error instanceof ShoalError) return undefined;
      throw error;
    }
  },
};

const common = {
  targets: ["swarm"],
  change: "live",
  level: featureLevels.operations,
  withOlderManager: "refused",
  nodeLevel: null,
} as const;

export const logs: LabelDefinition<boolean> = label({
  ...common,
  key: "shoal.logs",
  parser: { ...parse.boolean, expected: "on or off" },
  default: "on",
  targets: ["service"],
  change: "replaces-task",
  access: "free",
  values: "`on`, `off`",
  effect: "With `off`, the logs of the tasks are [not archived](logging.md#retention-and-space).",
});

export const logCopies: LabelDefinition<number> = label({
  ...common,
  key: "shoal.logs.copies",
  parser: parse.integer(1, 2),
  default: "1",
  access: "admin",
  flag: "log-copies",
  values: "`1`, `2`",
  effect: "With `2`, [a partner holds a copy](logging.md#copies) of each node's logs.",
});

export const logPartners: LabelDefinition<readonly string[] | null> = label({
  ...common,
  key: "shoal.logs.partners",
  parser: constraints,
  default: null,
  access: "admin",
  flag: "log-partners",
  values: "a list of constraints, such as `node.role==manager`",
  effect: "Selects the nodes that may hold copies of logs.",
});

export const logRetention: LabelDefinition<number> = label({
  ...common,
  key: "shoal.logs.retention",
  parser: retention,
  default: "7d",
  access: "admin",
  flag: "log-retention",
  values: "a duration, such as `30d`",
  effect: "Sets [how long archived logs are kept](logging.md#retention-and-space).",
});

export const logSpace: LabelDefinition<number | null> = label({
  ...common,
  key: "shoal.logs.space",
  parser: parse.mebibytesOrMore,
  default: null,
  access: "admin",
  flag: "log-space",
  values: "a size of at least `1m`, such as `5g`",
  effect:
    "Limits the log archive of each node. Without it, the limit is 2 GiB or 10% of the disk, whichever is less.",
});
