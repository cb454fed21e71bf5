/**
 * The table of all `shoal.*` labels. To add a label, add a row here and a row to docs/reference/labels.md,
 * and read it with `readLabel`. The row alone decides whether a change replaces tasks, and which
 * managers and nodes can apply the label. In every key, `_` and `-` are interchangeable.
 */

import { failure, type ShoalError } from "../lib/errors.ts";
import { type AllowRule, allowFromRules } from "./allow-from.ts";
import { type BackupRetention, backupRetention } from "./backup-retention.ts";
import { type DeviceReservation, deviceReservations } from "./device-reservations.ts";
import { type DistanceLabelValues, distanceLabels } from "./distance-labels.ts";
import { featureLevels } from "./feature-level.ts";
import * as http from "./http-labels.ts";
import { type LabelDefinition, type LabelTarget, label, routeOption } from "./label-definition.ts";
import * as parse from "./label-parsers.ts";
import { backupSecretName } from "./label-parsers.ts";
import { type LogLabelValues, logLabels } from "./log-labels.ts";
import { meshLabel } from "./mesh-label.ts";
import { type OperationsLabelValues, operationsLabels } from "./operations-labels.ts";
import { type ProbeAddress, probeAddress } from "./probe-address.ts";
import { type ScaleLabelValues, scaleLabels } from "./scale-labels.ts";
import type { Labels } from "./stored.ts";

export type { LabelChange, LabelDefinition, LabelTarget } from "./label-definition.ts";

const { secrets, stagedFailover } = featureLevels;

/** The value of each label. The compiler checks the table against this type. */
interface LabelValues
  extends DistanceLabelValues,
    LogLabelValues,
    OperationsLabelValues,
    ScaleLabelValues {
  mesh: boolean;
  affinity: readonly string[] | null;
  allowFrom: readonly AllowRule[] | null;
  antiAffinity: readonly string[] | null;
  api: string | null;
  backup: string | null;
  backupCheck: number | null;
  backupKeep: BackupRetention | null;
  backupMode: "pause" | "stop" | "live";
  backupSchedule: string;
  backupTimeZone: string;
  build: string | null;
  canary: parse.CanarySize | null;
  canaryCheck: string | null;
  canaryHeader: string | null;
  canaryPromote: "manual" | number | null;
  canaryRequests: number | null;
  canaryTraffic: number | null;
  dataWait: number | null;
  dependsOn: string | null;
  devices: string | null;
  drain: "start-first" | "stop-first" | null;
  exclusive: "wait" | number | null;
  health: ProbeAddress | null;
  http: readonly http.HttpRoute[] | null;
  httpAllow: readonly string[] | null;
  httpAuth: string | null;
  httpRedirect: readonly string[] | null;
  httpSticky: boolean;
  httpTimeout: number;
  httpTls: http.TlsChoice | null;
  nodeGrace: number | null;
  placement: "spread" | "binpack";
  policy: "stack" | "http" | null;
  priority: number;
  publish: "nat" | "keep" | "local";
  ready: ProbeAddress | null;
  readyInterval: number;
  rebalance: "auto" | "off" | null;
  renew: "auto" | "off";
  reserveDevices: readonly DeviceReservation[] | null;
  restartDelayMax: number | null;
  runtime: string | null;
  schedule: string | null;
  scheduleMissed: "run" | "skip";
  scheduleOverlap: "skip" | "replace";
  scheduleTimeZone: string;
  secretEnv: readonly parse.SecretEnvEntry[] | null;
  sticky: boolean;
  timeout: number | null;
  volumeMaxDowntime: number;
  volume: "pinned" | "follow";
  volumeStacks: string | null;
  volumeStandby: number | null;
  volumeWriters: "one" | "many" | null;
}

export const shoalLabels: { readonly [N in keyof LabelValues]: LabelDefinition<LabelValues[N]> } = {
  affinity: label({
    key: "shoal.affinity",
    targets: ["service"],
    parser: parse.serviceNames,
    fallback: null,
    change: "next-task",
    level: secrets,
    withOlderManager: "warning",
    nodeLevel: null,
  }),
  allowFrom: label({
    key: "shoal.allow-from",
    targets: ["service"],
    parser: allowFromRules,
    fallback: null,
    change: "live",
    level: featureLevels.accessControl,
    withOlderManager: "refused",
    nodeLevel: featureLevels.accessControl,
    nodeFeature: "network policy",
  }),
  antiAffinity: label({
    key: "shoal.anti-affinity",
    targets: ["service"],
    parser: parse.serviceNames,
    fallback: null,
    change: "next-task",
    level: secrets,
    withOlderManager: "warning",
    nodeLevel: null,
  }),
  api: label({
    key: "shoal.api",
    targets: ["service"],
    parser: parse.taskApi,
    fallback: null,
    change: "replaces-task",
    level: featureLevels.accessControl,
    withOlderManager: "refused",
    nodeLevel: featureLevels.accessControl,
  }),
  backup: label({
    key: "shoal.backup",
    targets: ["volume"],
    parser: backupSecretName,
    fallback: null,
    change: "live",
    level: featureLevels.storage,
    withOlderManager: "refused",
    nodeLevel: featureLevels.storage,
  }),
  backupCheck: label({
    key: "shoal.backup.check",
    targets: ["volume"],
    parser: parse.percentage,
    fallback: null,
    change: "live",
    level: featureLevels.dataSafety,
    withOlderManager: "refused",
    nodeLevel: featureLevels.storage,
  }),
  backupKeep: label({
    key: "shoal.backup.keep",
    targets: ["volume"],
    parser: backupRetention,
    fallback: null,
    change: "live",
    level: featureLevels.storage,
    withOlderManager: "refused",
    nodeLevel: featureLevels.storage,
  }),
  backupMode: label({
    key: "shoal.backup.mode",
    targets: ["volume"],
    parser: parse.oneOf("pause", "stop", "live"),
    fallback: "pause",
    change: "live",
    level: featureLevels.storage,
    withOlderManager: "refused",
    nodeLevel: featureLevels.storage,
  }),
  backupSchedule: label({
    key: "shoal.backup.schedule",
    targets: ["volume"],
    parser: parse.textOrOff,
    fallback: "30 2 * * *",
    change: "live",
    level: featureLevels.storage,
    withOlderManager: "refused",
    nodeLevel: featureLevels.storage,
  }),
  backupTimeZone: label({
    key: "shoal.backup.schedule.timezone",
    targets: ["volume"],
    parser: parse.text,
    fallback: "UTC",
    change: "live",
    level: featureLevels.teams,
    withOlderManager: "refused",
    nodeLevel: featureLevels.storage,
  }),
  build: label({
    key: "shoal.build",
    targets: ["container"],
    parser: parse.text,
    fallback: null,
    change: "live",
    level: secrets,
    withOlderManager: "warning",
    nodeLevel: null,
    isInternal: true,
  }),
  canary: label({
    key: "shoal.canary",
    targets: ["service"],
    parser: parse.canarySize,
    fallback: null,
    change: "live",
    level: featureLevels.delivery,
    withOlderManager: "refused",
    nodeLevel: null,
  }),
  canaryCheck: label({
    key: "shoal.canary.check",
    targets: ["service"],
    parser: parse.serviceName,
    fallback: null,
    change: "live",
    level: featureLevels.delivery,
    withOlderManager: "refused",
    nodeLevel: null,
  }),
  canaryHeader: routeOption("shoal.canary.header", http.canaryHeaderValue, null),
  canaryPromote: label({
    key: "shoal.canary.promote",
    targets: ["service"],
    parser: parse.manualOrDurationMs,
    fallback: null,
    change: "live",
    level: featureLevels.delivery,
    withOlderManager: "refused",
    nodeLevel: null,
  }),
  canaryRequests: routeOption("shoal.canary.requests", parse.integer(0, 1_000_000), null),
  canaryTraffic: label({
    key: "shoal.canary.traffic",
    targets: ["service"],
    parser: parse.percentage,
    fallback: null,
    change: "live",
    level: featureLevels.delivery,
    withOlderManager: "refused",
    nodeLevel: null,
  }),
  dataWait: label({
    key: "shoal.data-wait",
    targets: ["service", "swarm"],
    parser: parse.durationMs,
    fallback: null,
    change: "live",
    level: stagedFailover,
    withOlderManager: "warning",
    nodeLevel: null,
  }),
  dependsOn: label({
    key: "shoal.depends_on",
    targets: ["service"],
    parser: parse.text,
    fallback: null,
    change: "live",
    level: secrets,
    withOlderManager: "warning",
    nodeLevel: null,
  }),
  devices: label({
    key: "shoal.devices",
    targets: ["service"],
    parser: parse.text,
    fallback: null,
    change: "next-task",
    level: secrets,
    withOlderManager: "warning",
    nodeLevel: secrets,
  }),
  ...distanceLabels,
  drain: label({
    key: "shoal.drain",
    targets: ["service"],
    parser: parse.oneOf("start-first", "stop-first"),
    fallback: null,
    change: "live",
    level: secrets,
    withOlderManager: "warning",
    nodeLevel: null,
  }),
  exclusive: label({
    key: "shoal.exclusive",
    targets: ["service"],
    parser: parse.waitOrLeaseMs,
    fallback: null,
    change: "replaces-task",
    level: featureLevels.storage,
    withOlderManager: "refused",
    nodeLevel: featureLevels.storage,
    // The managers enforce `wait` by themselves. Only a lease is part of the task.
    taskPart: (value) => (value === "wait" ? null : value),
  }),
  health: label({
    key: "shoal.health",
    targets: ["service"],
    parser: probeAddress,
    fallback: null,
    change: "replaces-task",
    level: featureLevels.delivery,
    withOlderManager: "refused",
    nodeLevel: featureLevels.delivery,
  }),
  http: label({
    key: "shoal.http",
    targets: ["service"],
    parser: http.httpRoutes,
    fallback: null,
    change: "replaces-task",
    level: featureLevels.http,
    withOlderManager: "refused",
    nodeLevel: featureLevels.http,
    // A task joins the proxies' network and opens its ports to them. Host names and paths are live.
    taskPart: http.listRoutedPorts,
  }),
  httpAllow: routeOption("shoal.http.allow", http.allowedSubnets, null),
  httpAuth: routeOption("shoal.http.auth", http.passwordSecret, null),
  httpRedirect: routeOption("shoal.http.redirect", http.redirectHosts, null),
  httpSticky: routeOption("shoal.http.sticky", parse.boolean, false),
  httpTimeout: routeOption("shoal.http.timeout", parse.responseTimeoutMs, 300_000),
  httpTls: routeOption("shoal.http.tls", http.tlsChoice, null),
  ...logLabels,
  mesh: meshLabel,
  ...operationsLabels,
  nodeGrace: label({
    key: "shoal.node-grace",
    targets: ["service", "swarm"],
    parser: parse.durationMs,
    fallback: null,
    change: "live",
    level: stagedFailover,
    withOlderManager: "warning",
    nodeLevel: null,
  }),
  placement: label({
    key: "shoal.placement",
    targets: ["service"],
    parser: parse.oneOf("spread", "binpack"),
    fallback: "spread",
    change: "next-task",
    level: secrets,
    withOlderManager: "warning",
    nodeLevel: null,
  }),
  policy: label({
    key: "shoal.policy",
    targets: ["network"],
    parser: parse.networkPolicy,
    fallback: null,
    change: "live",
    level: featureLevels.accessControl,
    withOlderManager: "refused",
    nodeLevel: featureLevels.accessControl,
    nodeFeature: "network policy",
  }),
  priority: label({
    key: "shoal.priority",
    targets: ["service"],
    parser: parse.integer(-1_000, 1_000),
    fallback: 0,
    change: "live",
    level: secrets,
    withOlderManager: "warning",
    nodeLevel: null,
  }),
  publish: label({
    key: "shoal.publish",
    targets: ["service"],
    parser: parse.oneOf("nat", "keep", "local"),
    fallback: "nat",
    change: "live",
    level: secrets,
    withOlderManager: "warning",
    nodeLevel: secrets,
    neutralValue: "nat",
    hasPortSuffix: true,
  }),
  ready: label({
    key: "shoal.ready",
    targets: ["service"],
    parser: probeAddress,
    fallback: null,
    change: "replaces-task",
    level: featureLevels.delivery,
    withOlderManager: "refused",
    nodeLevel: featureLevels.delivery,
  }),
  readyInterval: label({
    key: "shoal.ready.interval",
    targets: ["service"],
    parser: parse.positiveDurationMs,
    fallback: 2_000,
    change: "replaces-task",
    level: featureLevels.delivery,
    withOlderManager: "refused",
    nodeLevel: featureLevels.delivery,
  }),
  rebalance: label({
    key: "shoal.rebalance",
    targets: ["service", "swarm"],
    parser: parse.autoOrOff,
    fallback: null,
    change: "live",
    level: secrets,
    withOlderManager: "warning",
    nodeLevel: null,
  }),
  renew: label({
    key: "shoal.renew",
    targets: ["secret", "config"],
    parser: parse.autoOrOff,
    fallback: "off",
    change: "live",
    level: secrets,
    withOlderManager: "warning",
    nodeLevel: null,
  }),
  reserveDevices: label({
    key: "shoal.reserve-devices",
    targets: ["service"],
    parser: deviceReservations,
    fallback: null,
    change: "replaces-task",
    level: featureLevels.runtimes,
    withOlderManager: "refused",
    nodeLevel: featureLevels.runtimes,
  }),
  restartDelayMax: label({
    key: "shoal.restart.delay_max",
    targets: ["service"],
    parser: parse.positiveDurationMs,
    fallback: null,
    change: "live",
    level: secrets,
    withOlderManager: "warning",
    nodeLevel: null,
  }),
  runtime: label({
    key: "shoal.runtime",
    targets: ["service"],
    parser: parse.runtimeName,
    fallback: null,
    change: "replaces-task",
    level: featureLevels.runtimes,
    withOlderManager: "refused",
    nodeLevel: featureLevels.runtimes,
  }),
  ...scaleLabels,
  schedule: label({
    key: "shoal.schedule",
    targets: ["service"],
    parser: parse.text,
    fallback: null,
    change: "live",
    level: secrets,
    withOlderManager: "warning",
    nodeLevel: null,
  }),
  scheduleMissed: label({
    key: "shoal.schedule.missed",
    targets: ["service"],
    parser: parse.oneOf("run", "skip"),
    fallback: "run",
    change: "live",
    level: secrets,
    withOlderManager: "warning",
    nodeLevel: null,
  }),
  scheduleOverlap: label({
    key: "shoal.schedule.overlap",
    targets: ["service"],
    parser: parse.oneOf("skip", "replace"),
    fallback: "skip",
    change: "live",
    level: secrets,
    withOlderManager: "warning",
    nodeLevel: null,
  }),
  scheduleTimeZone: label({
    key: "shoal.schedule.timezone",
    targets: ["service"],
    parser: parse.text,
    fallback: "UTC",
    change: "live",
    level: secrets,
    withOlderManager: "warning",
    nodeLevel: null,
  }),
  secretEnv: label({
    key: "shoal.secret-env",
    targets: ["service"],
    parser: parse.secretEnv,
    fallback: null,
    change: "replaces-task",
    level: featureLevels.accessControl,
    withOlderManager: "refused",
    nodeLevel: featureLevels.accessControl,
  }),
  sticky: label({
    key: "shoal.sticky",
    targets: ["service"],
    parser: parse.boolean,
    fallback: false,
    change: "live",
    level: secrets,
    withOlderManager: "warning",
    nodeLevel: null,
  }),
  timeout: label({
    key: "shoal.timeout",
    targets: ["service"],
    parser: parse.positiveLongDurationMs,
    fallback: null,
    change: "live",
    level: featureLevels.housekeeping,
    withOlderManager: "warning",
    nodeLevel: null,
  }),
  volumeMaxDowntime: label({
    key: "shoal.volume.max-downtime",
    targets: ["volume"],
    parser: parse.positiveDurationMs,
    fallback: 120_000,
    change: "live",
    level: featureLevels.dataSafety,
    withOlderManager: "refused",
    nodeLevel: featureLevels.storage,
  }),
  volume: label({
    key: "shoal.volume",
    targets: ["volume"],
    parser: parse.oneOf("pinned", "follow"),
    fallback: "pinned",
    change: "live",
    level: featureLevels.storage,
    withOlderManager: "refused",
    nodeLevel: featureLevels.storage,
    nodeFeature: "managed volumes",
  }),
  volumeStacks: label({
    key: "shoal.volume.stacks",
    targets: ["volume"],
    parser: parse.text,
    fallback: null,
    change: "live",
    level: featureLevels.dataSafety,
    withOlderManager: "warning",
    nodeLevel: null,
    isInternal: true,
  }),
  volumeStandby: label({
    key: "shoal.volume.standby",
    targets: ["volume"],
    parser: parse.standbyIntervalMs,
    fallback: null,
    change: "live",
    level: featureLevels.storage,
    withOlderManager: "refused",
    nodeLevel: featureLevels.storage,
  }),
  volumeWriters: label({
    key: "shoal.volume.writers",
    targets: ["volume"],
    parser: parse.oneOf("one", "many"),
    fallback: null,
    change: "live",
    level: featureLevels.dataSafety,
    withOlderManager: "refused",
    nodeLevel: featureLevels.dataSafety,
    neutralValue: "many",
  }),
};

export const allLabels: readonly LabelDefinition[] = Object.values(shoalLabels);

/** Returns the text of a label in any spelling. The spelling of the table takes precedence. */
export function labelText({ spellings }: LabelDefinition, labels: Labels): string | undefined {
  for (const key of spellings) {
    if (labels[key] !== undefined) return labels[key];
  }
  return undefined;
}

/**
 * Returns the value of a label, or its default. An invalid value counts as absent, because a
 * release that did not know the label may have stored it.
 */
export function readLabel<T>(definition: LabelDefinition<T>, labels: Labels): T {
  const text = labelText(definition, labels);
  return (text === undefined ? undefined : definition.parser.parse(text)) ?? definition.fallback;
}

const labelsBySpelling: ReadonlyMap<string, LabelDefinition> = new Map(
  allLabels.flatMap((definition) => definition.spellings.map((key) => [key, definition] as const)),
);
const portLabels = allLabels.filter(({ hasPortSuffix }) => hasPortSuffix === true);

/** Returns the row that a key belongs to, or undefined if the key is unknown. */
export function findLabel(key: string): LabelDefinition | undefined {
  return (
    labelsBySpelling.get(key) ??
    portLabels.find(({ spellings }) => spellings.some((spelling) => key.startsWith(`${spelling}.`)))
  );
}

/** Throws ShoalError("invalid") for the first label of this target that has an invalid value. */
export function validateLabelValues(target: LabelTarget, labels: Labels): void {
  for (const key of Object.keys(labels)) {
    const definition = key.startsWith("shoal.") ? findLabel(key) : undefined;
    if (definition === undefined || !definition.targets.includes(target)) continue;
    const text = labels[key] ?? "";
    if (definition.parser.parse(text) !== undefined) continue;
    throw invalidLabel(key, text, `expected ${definition.parser.expected}`);
  }
}

export function invalidLabel(key: string, text: string, reason: string): ShoalError {
  // Errors are printed on terminals, so control characters are escaped.
  const shown = text.replace(/\p{Cc}/gu, (character) => JSON.stringify(character).slice(1, -1));
  return failure("invalid", `invalid label ${key}=${shown}: ${reason}`);
}
