/** What a row of the table of labels states. */
import { type FeatureLevel, featureLevels } from "./feature-level.ts";
import type { LabelParser } from "./label-parsers.ts";

/** The kinds of objects that carry labels. */
export type LabelTarget =
  | "service"
  | "container"
  | "swarm"
  | "node"
  | "network"
  | "volume"
  | "secret"
  | "config";

/**
 * What happens when a label is added, changed or removed.
 * - `replaces-task`: The label is part of the task, so the change starts a rolling update.
 * - `next-task`: Existing tasks keep the value that they were created with.
 * - `live`: The current value applies, and no task is replaced.
 */
export type LabelChange = "replaces-task" | "next-task" | "live";

interface LabelRow<T> {
  readonly key: string;
  /** The objects on which the label has an effect. */
  readonly targets: readonly LabelTarget[];
  readonly parser: LabelParser<NonNullable<T>>;
  /** The value of an absent label. Null means that the code that reads the label decides. */
  readonly fallback: T;
  /** Never change this to `replaces-task` for a released label, or an upgrade would replace tasks. */
  readonly change: LabelChange;
  /** Returns the part of the value that `change` applies to. The rest of the value is live. */
  taskPart?(value: T): unknown;
  /** The feature level that managers need to support the label. */
  readonly level: FeatureLevel;
  /** The answer to a request while a manager is below `level`. Refuse if ignoring the label can do harm. */
  readonly withOlderManager: "refused" | "warning";
  /** The feature level that a node needs to run a task with the label. Null means any node. */
  readonly nodeLevel: FeatureLevel | null;
  /** Completes the sentence "the node does not support ...". The default is the key. */
  readonly nodeFeature?: string;
  /** A value that describes what earlier releases do anyway, so it needs no feature level. */
  readonly neutralValue?: string;
  /** The key can also be followed by a dot and a port number. */
  readonly hasPortSuffix?: true;
  /** Shoal sets the label itself. */
  readonly isInternal?: true;
}
export interface LabelDefinition<T = unknown> extends LabelRow<T> {
  /** All accepted spellings, starting with `key`. */
  readonly spellings: readonly string[];
}

/** Defines a label that only the HTTP proxies and the managers apply. */
export function routeOption<T>(
  key: string,
  parser: LabelParser<NonNullable<NoInfer<T>>>,
  fallback: NoInfer<T>,
): LabelDefinition<T> {
  const support = {
    level: featureLevels.http,
    withOlderManager: "refused",
    nodeLevel: null,
  } as const;
  return label<T>({ key, targets: ["service"], parser, fallback, change: "live", ...support });
}

export function label<T>(row: LabelRow<NoInfer<T>>): LabelDefinition<T> {
  const [first = "", ...rest] = row.key.split(/[-_]/);
  const variants = rest.reduce(
    (prefixes, word) => prefixes.flatMap((prefix) => [`${prefix}-${word}`, `${prefix}_${word}`]),
    [first],
  );
  return {
    ...row,
    spellings: [...new Set([row.key, ...variants])],
  };
}
