/** The alerts, receivers and silences as the API shows them. */
import type { DiagnosisJson } from "../../../model/diagnosis.ts";

export const alertsApiPath = "/shoal/v1/alerts";

export type AlertSeverity = "warning" | "critical";
/** The subject of a failed atomic deployment is its stack, with the ID of the service that has failed. */
export type SubjectKind = "swarm" | "node" | "stack" | "service" | "volume" | "host" | "receiver";

/** A service that has no running task, cannot wake, or cannot be reached at its sites. */
export interface DownService {
  readonly Service: string;
  /** Empty if the service belongs to no stack. */
  readonly Stack?: string;
  /** The first of its named volumes. */
  readonly Volumes: readonly string[];
  /** The first of its HTTP routes, such as "example.com/api". */
  readonly Sites: readonly string[];
  /** True until a client asks for the service. */
  readonly IsAsleep: boolean;
  /** True if only its sites are down. */
  readonly IsUnreachable?: boolean;
}

export interface AlertJson {
  /** Identifies one occurrence, from its start to its end. */
  readonly ID: string;
  /** The name of the rule, such as "SwarmServiceCrashLoop". */
  readonly Rule: string;
  readonly Severity: AlertSeverity;
  /** A recovering alert has no trouble now, and ends unless the trouble returns. */
  readonly State: "firing" | "recovering" | "resolved";
  readonly Subject: {
    readonly Kind: SubjectKind;
    readonly ID: string;
    readonly Name: string;
    /** Empty if the subject belongs to no stack. */
    readonly Stack: string;
  };
  /** One sentence without a final period. */
  readonly Summary: string;
  /** Empty if no cause is known. */
  readonly Cause: string;
  /** The next step, which contains its commands in double quotes. */
  readonly Advice: string;
  /** Absent if an earlier release has raised the alert. */
  readonly Diagnosis?: DiagnosisJson;
  /** The names of the services that a failed node ran, or that wait for it. */
  readonly Services: readonly string[];
  /** The services that are down because of the trouble. An earlier release does not send it. */
  readonly Down?: readonly DownService[];
  readonly StartedAt: string;
  /** Empty unless the alert is resolved. */
  readonly EndedAt: string;
  /** Empty unless a silence covers the alert. */
  readonly SilencedUntil: string;
  /** In the list of alerts, the routes of the service if the alert is about them. */
  readonly Sites?: readonly string[];
}

/** `GET /shoal/v1/alerts`. With `all=1`, it includes the recently resolved alerts. */
export interface AlertList {
  readonly Alerts: readonly AlertJson[];
  /** Failed deliveries and other reasons why messages may not arrive. */
  readonly Warnings: readonly string[];
}

export const receiverFormats = [
  "webhook",
  "slack",
  "ntfy",
  "mail",
  "alertmanager",
  "template",
  "heartbeat",
] as const;
export type ReceiverFormat = (typeof receiverFormats)[number];
export const defaultTitle = "Shoal";

/** The response to `POST /shoal/v1/alerts/receivers`. */
export interface ReceiverCreated {
  /** Empty unless the receiver is a webhook. */
  readonly SigningKey: string;
  readonly Warnings: readonly string[];
}

/** An element of `GET /shoal/v1/alerts/receivers`, which only admins may call. */
export interface ReceiverJson {
  readonly Name: string;
  readonly Format: ReceiverFormat;
  /** The host of the receiver. The rest of its URL is a secret. */
  readonly Host: string;
  /** If empty, the receiver gets the alerts of the whole swarm. */
  readonly Stacks: readonly string[];
  readonly MinSeverity: AlertSeverity;
  /** Empty before the first delivery. */
  readonly DeliveredAt: string;
  /** Why the last delivery failed. Empty if it succeeded. */
  readonly Error: string;
  readonly FailingSince: string;
}

/** An element of `GET /shoal/v1/alerts/silences`. `DELETE /shoal/v1/alerts/silences/ID` ends it. */
export interface SilenceJson {
  readonly ID: string;
  readonly Kind: SubjectKind;
  readonly Name: string;
  readonly Until: string;
  readonly Comment: string;
}

/** The body of `POST /shoal/v1/alerts/silences`. */
export interface SilenceRequest {
  /** The ID of an alert, or the name of a service, stack, node, volume or host. */
  readonly Target: string;
  readonly Kind?: SilenceJson["Kind"];
  /** A duration such as "2h" or "3d". */
  readonly Duration: string;
  readonly Comment?: string;
}

export const silenceKinds: readonly SilenceJson["Kind"][] = [
  "service",
  "stack",
  "node",
  "volume",
  "host",
  "receiver",
  "swarm",
];

/** `GET /shoal/v1/alerts/outage`, with which managers agree on who reports a lost quorum. */
export interface OutageJson {
  /** True if the manager has a leader that can store changes. */
  readonly IsWorking: boolean;
  /** The receivers that it has told of the outage, by ID. Null if it has raised no alert. */
  readonly Notices: Readonly<Record<string, object>> | null;
}
