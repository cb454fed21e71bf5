/** The labels that configure the archive of task logs. */
import { ShoalError } from "../lib/errors.ts";
import { parseConstraints } from "./constraint.ts";
import { featureLevels } from "./feature-level.ts";
import { type LabelDefinition, label } from "./label-definition.ts";
import { boolean, durationMs, integer, type LabelParser } from "./label-parsers.ts";

export interface LogLabelValues {
  logs: boolean;
  logCopies: number;
  logPartners: readonly string[] | null;
  logRetention: number;
  logSpace: number | null;
}

const spaceBytesMin = 1024 * 1024;
const support = {
  level: featureLevels.operations,
  withOlderManager: "refused",
  nodeLevel: null,
} as const;

const retention: LabelParser<number> = { ...durationMs, expected: "a duration such as 12h or 30d" };

const space: LabelParser<number> = {
  expected: "a size of at least 1m, such as 500m or 2g",
  parse(text) {
    const [, number, unit = "b"] = /^(\d{1,15}(?:\.\d+)?) ?(?:([kmgt])i?)?b?$/i.exec(text) ?? [];
    const bytes = Math.trunc(Number(number) * 1024 ** "bkmgt".indexOf(unit.toLowerCase()));
    return bytes >= spaceBytesMin ? bytes : undefined;
  },
};

const constraints: LabelParser<readonly string[]> = {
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

export const logLabels: {
  readonly [N in keyof LogLabelValues]: LabelDefinition<LogLabelValues[N]>;
} = {
  logs: label({
    key: "shoal.logs",
    targets: ["service"],
    parser: { ...boolean, expected: "on or off" },
    fallback: true,
    change: "replaces-task",
    ...support,
  }),
  logCopies: setting("shoal.logs.copies", integer(1, 2), 1),
  logPartners: setting("shoal.logs.partners", constraints, null),
  logRetention: setting("shoal.logs.retention", retention, 7 * 24 * 3_600_000),
  logSpace: setting("shoal.logs.space", space, null),
};

function setting<T>(
  key: string,
  parser: LabelParser<NonNullable<NoInfer<T>>>,
  fallback: NoInfer<T>,
): LabelDefinition<T> {
  return label<T>({ key, targets: ["swarm"], parser, fallback, change: "live", ...support });
}
