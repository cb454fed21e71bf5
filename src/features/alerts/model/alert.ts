/** The rows of alerts, receivers and silences. */
import type { Advice, Meaning } from "../../../lib/advice.ts";
import type { InstantMs } from "../../../lib/clock.ts";
import { toDiagnosisJson } from "../../../model/diagnosis.ts";
import type { Stored } from "../../../model/stored.ts";
import type {
  AlertJson,
  AlertSeverity,
  DownService,
  ReceiverFormat,
  SubjectKind,
} from "./status.ts";
import { withoutCommands } from "./text.ts";

export interface Subject {
  readonly kind: SubjectKind;
  readonly id: string;
  readonly name: string;
  /** Empty if the subject belongs to no stack. */
  readonly stack: string;
}

export interface AlertText {
  readonly summary: string;
  readonly cause: string;
  readonly advice: string;
  /** What the cause and the advice tell a program. Absent in the rows of an earlier release. */
  readonly meaning?: Meaning;
  readonly services: readonly string[];
}

/** The trouble of a node that explains an alert. A receiver gets only one of the two. */
export interface AlertOrigin {
  readonly nodeName: string;
  readonly severity: AlertSeverity;
}

/** The last message about an alert that was queued for one receiver. */
export interface Notice {
  readonly at: InstantMs;
  /** The highest rule that the receiver has heard of. */
  readonly rule: string;
  readonly isResolved: boolean;
  /** The services that the message named as down, as `toDownKey` returns them. */
  readonly down?: readonly string[];
  /** True if the message was given up. It is repeated once the receiver accepts another. */
  readonly isDropped?: boolean;
}

export interface Alert extends Stored, AlertText {
  /** Names the subject and the kind of trouble. At most one open alert has each key. */
  readonly key: string;
  readonly rule: string;
  readonly severity: AlertSeverity;
  readonly subject: Subject;
  readonly origin: AlertOrigin | null;
  /** Absent in the rows of an earlier release. */
  readonly down?: readonly DownService[];
  /** The spec version of a service when it last had the trouble, or 0 for another subject. */
  readonly specVersion: number;
  /** The lineage of a volume's data when it was last unavailable. */
  readonly lineage?: string;
  readonly startedAt: InstantMs;
  /** Set while the trouble is absent. */
  readonly calmSince: InstantMs | null;
  /** Once it is set, `summary` describes the end. */
  readonly endedAt: InstantMs | null;
  readonly wasSilenced: boolean;
  /** By receiver ID. */
  readonly notices: Readonly<Record<string, Notice>>;
}

export interface MessageEntry extends AlertJson {
  readonly IsReminder: boolean;
}

/** A message keeps its ID and content until it is delivered, also under a new leader. */
export interface AlertMessage {
  readonly id: string;
  readonly kind: "alerts" | "test" | "heartbeat";
  readonly createdAt: InstantMs;
  readonly swarmId: string;
  readonly entries: readonly MessageEntry[];
}

export interface ReceiverSpec {
  readonly name: string;
  readonly format: ReceiverFormat;
  /** Exactly one of the URL and the name of the secret that contains it is not empty. */
  readonly url: string;
  readonly secretName: string;
  readonly stacks: readonly string[];
  readonly minSeverity: AlertSeverity;
  /** Names the swarm in messages. */
  readonly title: string;
  readonly from: string;
  readonly to: readonly string[];
  /** Only the format `template` has one. It may contain a key, so the API must not show it. */
  readonly template?: string;
}

export interface Receiver extends Stored {
  readonly spec: ReceiverSpec;
  /** The key of a webhook's signatures, in the form `whsec_BASE64`. Empty for other formats. */
  readonly signingKey: string;
  readonly pending: AlertMessage | null;
  readonly deliveredAt: InstantMs | null;
  readonly failure: { readonly since: InstantMs; readonly error: string } | null;
}

export interface Silence extends Stored {
  /** A silence of the kind `swarm` covers all alerts. */
  readonly kind: SubjectKind;
  readonly name: string;
  readonly stack: string;
  readonly until: InstantMs;
  readonly comment: string;
}

export const swarmSubject: Subject = { kind: "swarm", id: "", name: "", stack: "" };

export function formatTime(at: InstantMs | null): string {
  return at === null ? "" : new Date(at).toISOString();
}

/** Returns the fields that replace the advice of an alert, and all that its diagnosis names. */
export function toNextStep(
  { Rule }: AlertJson,
  advice: Advice,
): Pick<AlertJson, "Advice" | "Diagnosis"> {
  return { Advice: advice.text, Diagnosis: toDiagnosisJson(advice, Rule) };
}

export function toAlertJson(
  alert: Omit<Alert, "meta">,
  silencedUntil: InstantMs | null,
): AlertJson {
  const { subject, calmSince, endedAt, meaning } = alert;
  const isFiring = calmSince === null && endedAt === null;
  return {
    ID: alert.id,
    Rule: alert.rule,
    Severity: alert.severity,
    State: endedAt !== null ? "resolved" : calmSince === null ? "firing" : "recovering",
    Subject: { Kind: subject.kind, ID: subject.id, Name: subject.name, Stack: subject.stack },
    Summary: alert.summary,
    // A command could undo the repair that has ended the trouble.
    Cause: isFiring ? alert.cause : withoutCommands(alert.cause),
    Advice: isFiring ? alert.advice : "",
    ...(meaning && {
      Diagnosis: toDiagnosisJson(isFiring ? meaning : { ...meaning, actions: [] }, alert.rule),
    }),
    Services: alert.services,
    Down: isFiring ? (alert.down ?? []) : [],
    StartedAt: formatTime(alert.startedAt),
    EndedAt: formatTime(endedAt),
    SilencedUntil: formatTime(silencedUntil),
  };
}
