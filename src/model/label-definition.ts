/**
 * The declaration of a label. It alone decides whether a change replaces tasks, which managers and
 * nodes can apply the label, who may set it, and what the reference says about it.
 */
import { assert } from "../lib/assert.ts";
import type { FeatureLevel } from "./feature-level.ts";
import type { LabelParser } from "./label-parsers.ts";
import type { Labels } from "./stored.ts";

/** The kinds of objects that carry labels. */
export type LabelTarget =
  "service" | "container" | "swarm" | "node" | "network" | "volume" | "secret" | "config";

/**
 * What happens when a label is added, changed or removed.
 * - `replaces-task`: The label is part of the task, so the change starts a rolling update.
 * - `next-task`: Existing tasks keep the value that they were created with.
 * - `live`: The current value applies, and no task is replaced.
 */
export type LabelChange = "replaces-task" | "next-task" | "live";

interface LabelDeclaration<T> {
  /** In every key, `_` and `-` are interchangeable. */
  readonly key: string;
  /** The earlier key, which works for ever, and the level that managers need for the current one. */
  readonly renamed?: { readonly from: string; readonly level: FeatureLevel };
  /** The objects on which the label has an effect. */
  readonly targets: readonly LabelTarget[];
  readonly parser: LabelParser<NonNullable<T>>;
  /** The text that an absent label stands for. Null means that the code that reads the label decides. */
  readonly default: string | null;
  /** Never change this to `replaces-task` for a released label, or an upgrade would replace tasks. */
  readonly change: LabelChange;
  /** Returns the part of the value that `change` applies to. The rest of the value is live. */
  taskPart?(value: T, labels: Labels): unknown;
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
  /**
   * Who may set the label.
   * - `free`: Every deployer. No value may be able to reach the node or affect another stack.
   * - `admin`: Only admins. Use this if in doubt.
   * - `checked`: A rule in features/access/control/label-rules.ts decides. Without one, only admins.
   */
  readonly access: "free" | "admin" | "checked";
  /** The value can contain commands and variables, so viewers, plans and errors do not show it. */
  readonly isConfidential?: true;
  /**
   * The label keeps clients away from the service's `routes`, or from its `tasks`. A deployment that
   * removes it has a loss.
   */
  readonly restricts?: "routes" | "tasks";
  /** The flag of `shoal swarm update` that sets the label on the swarm. */
  readonly flag?: string;
  /** A value that any replicated service can have without further setup. The soak test uses it. */
  readonly soakValue?: string;
  /** The values, as Markdown for the reference. Each code span is a valid value, and tests use them. */
  readonly values: string;
  /** The effect, as Markdown for docs/reference/labels.md. */
  readonly effect: string;
}
export interface LabelDefinition<T = unknown> extends LabelDeclaration<T> {
  /** The value of an absent label. */
  readonly fallback: T;
  /**
   * All accepted keys, in the order of their precedence. The earlier name comes first, because a
   * release that stored both names applied only that one.
   */
  readonly spellings: readonly string[];
}

/** A label has a default exactly if its type excludes null. */
export function label<T>(
  declaration: LabelDeclaration<NoInfer<T>> & {
    readonly default: null extends NoInfer<T> ? null : string;
  },
): LabelDefinition<T> {
  const { key, renamed, parser, default: text }: LabelDeclaration<T> = declaration;
  const fallback = text === null ? null : parser.parse(text);
  assert(fallback !== undefined, `the default of ${key} is a valid value`);
  const spellings = (renamed ? [renamed.from, key] : [key]).flatMap(listSpellings);
  return { ...declaration, fallback: fallback as T, spellings };
}

function listSpellings(key: string): string[] {
  const [first = "", ...rest] = key.split(/[-_]/);
  const variants = rest.reduce(
    (prefixes, word) => prefixes.flatMap((prefix) => [`${prefix}-${word}`, `${prefix}_${word}`]),
    [first],
  );
  return [...new Set([key, ...variants])];
}

/** Returns the current or the earlier name of a label, whichever `spelling` spells. */
export function findName({ key, renamed }: LabelDefinition, spelling: string): string {
  return renamed !== undefined && listSpellings(renamed.from).includes(spelling)
    ? renamed.from
    : key;
}
