/** A trouble is what a rule finds in the rows at one moment. It becomes an alert if it lasts. */
import { getText, type Message, toMeaning } from "../../../lib/advice.ts";
import type { AlertOrigin, AlertText, Subject } from "../model/alert.ts";
import { adviceLengthMax } from "../model/limits.ts";
import { alertRules, fillName, type RuleName } from "../model/rules.ts";
import type { DownService } from "../model/status.ts";
import { toLine } from "../model/text.ts";

export interface Trouble {
  readonly key: string;
  readonly rule: RuleName;
  readonly subject: Subject;
  /** Replaces the rule's delay, and is not shortened by `shoal.alert.delay`. */
  readonly graceMs?: number | undefined;
  readonly origin?: AlertOrigin;
  readonly specVersion?: number;
  readonly lineage?: string;
  readonly down?: readonly DownService[];
  /** Returns what the rule's own texts do not say. It is called as rarely as possible. */
  describe(): {
    readonly summary?: string | null;
    readonly cause?: Message | null;
    readonly advice?: Message | null;
    readonly services?: readonly string[] | null;
  };
}

/** Something that can keep a service down. Each rule's subject has one of these forms. */
export type Obstacle = `${"service" | "node" | "proxy" | "volume" | "host"}/${string}`;

export interface Outage {
  readonly service: DownService;
  readonly obstacles: ReadonlySet<Obstacle>;
}

export class Findings {
  readonly outages: Outage[] = [];
  readonly troubles: Trouble[] = [];
  /** The keys whose state is unknown. Their alerts neither begin nor start to recover. */
  readonly undecided: Set<string> = new Set();
  /** While it is true, no rule compares a stored time with the clock, and no row expires. */
  readonly isClockDoubted: boolean;

  constructor(isClockDoubted: boolean) {
    this.isClockDoubted = isClockDoubted;
  }

  /**
   * Adds the troubles of one key. If a node explains them, they get a key of their own, so that
   * they are reported again if they outlast the node's trouble.
   */
  add(key: string, troubles: readonly Omit<Trouble, "key">[], cause: NodeCause = null): void {
    if (troubles.length === 0) return;
    const explainedKey = `${key}/node`;
    if (cause !== null) this.undecided.add(key);
    if (cause === null || cause === "planned") this.undecided.add(explainedKey);
    if (cause === "planned") return;
    for (const trouble of troubles) {
      const explained = cause && { key: explainedKey, ...cause };
      this.troubles.push({ key, ...trouble, ...explained });
    }
  }
}

/** What a node's state means for the services and volumes that depend on it. */
export type NodeCause = Pick<Required<Trouble>, "origin" | "graceMs"> | "planned" | null;

export function describeTrouble({ rule, subject, describe }: Trouble): AlertText {
  const { summary, cause, services, ...own } = describe();
  const advice = own.advice ?? alertRules[rule].advise(subject.name);
  return {
    summary: toLine(summary ?? fillName(alertRules[rule].summary, subject.name)),
    cause: toLine(getText(cause ?? "")),
    advice: toLine(getText(advice), adviceLengthMax),
    meaning: toMeaning([cause, advice]),
    services: services ?? [],
  };
}
