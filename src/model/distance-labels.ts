/** The labels that state where a node is, and whether a service's clients prefer near tasks. */
import { featureLevels } from "./feature-level.ts";
import { type LabelDefinition, label } from "./label-definition.ts";
import { type LabelParser, oneOf } from "./label-parsers.ts";

export interface DistanceLabelValues {
  balance: "all" | "nearest";
  zone: string | null;
}

const zoneLengthMax = 63;
const support = {
  change: "live",
  level: featureLevels.mesh,
  withOlderManager: "warning",
  nodeLevel: null,
} as const;

/** Case is ignored, as in placement constraints. */
const zoneName: LabelParser<string> = {
  expected: `a name of at most ${zoneLengthMax} letters, digits, dots, dashes and underscores, such as eu-west-1a`,
  parse: (text) =>
    text.length <= zoneLengthMax && /^[\w.-]+$/.test(text) ? text.toLowerCase() : undefined,
};

export const distanceLabels: {
  readonly [N in keyof DistanceLabelValues]: LabelDefinition<DistanceLabelValues[N]>;
} = {
  balance: label({
    key: "shoal.balance",
    targets: ["service"],
    parser: oneOf("all", "nearest"),
    fallback: "all",
    neutralValue: "all",
    ...support,
  }),
  zone: label({
    key: "shoal.zone",
    targets: ["node"],
    parser: zoneName,
    fallback: null,
    ...support,
  }),
};
