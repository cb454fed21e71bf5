/** The labels for alerts and reboots, which only the managers apply. */
import { featureLevels } from "./feature-level.ts";
import { type LabelDefinition, type LabelTarget, label } from "./label-definition.ts";
import type { LabelParser } from "./label-parsers.ts";
import * as parse from "./label-parsers.ts";

export interface OperationsLabelValues {
  alert: boolean;
  alertCalm: number | null;
  alertDelay: number | null;
  reboot: "allow" | "wait";
}

export const operationsLabels: {
  readonly [N in keyof OperationsLabelValues]: LabelDefinition<OperationsLabelValues[N]>;
} = {
  alert: operationsOption("shoal.alert", "service", parse.boolean, true),
  alertCalm: operationsOption("shoal.alert.calm", "swarm", parse.durationMs, null),
  alertDelay: operationsOption("shoal.alert.delay", "swarm", parse.durationMs, null),
  reboot: operationsOption("shoal.reboot", "service", parse.oneOf("allow", "wait"), "wait"),
};

function operationsOption<T>(
  key: string,
  target: LabelTarget,
  parser: LabelParser<NonNullable<NoInfer<T>>>,
  fallback: NoInfer<T>,
): LabelDefinition<T> {
  const level = featureLevels.operations;
  const support = { level, withOlderManager: "warning", nodeLevel: null } as const;
  return label<T>({ key, targets: [target], parser, fallback, change: "live", ...support });
}
