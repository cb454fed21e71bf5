/**
 * The list of alert rules. The managers evaluate it, and package/prometheus/rules.yml is generated
 * from it. An alert is sent again only if it changes to a rule that is later in the list.
 */
import { command, type Message, say } from "../../../lib/advice.ts";
import type { AlertSeverity } from "./status.ts";

export interface AlertRule {
  readonly severity: AlertSeverity;
  /** How long the trouble must last. */
  readonly delayMs: number;
  /** `$name` stands for the name of the subject. */
  readonly summary: string;
  advise(name: string): Message;
  /** The summary of the recovery. Absent if only Prometheus has the metrics for the rule. */
  readonly recovery?: string;
  readonly expression: string;
  /** The label of the expression's result that contains the subject's name. */
  readonly nameLabel: string;
}

const minuteMs = 60_000;
export const adviseOnFailedTasks = (name: string): Message =>
  say`If the failed tasks ran, read their output with ${command("service logs", name, { flags: ["--since", "1h"] })}. Otherwise correct what their error names.`;
export const transferStalledMsMax: number = 10 * minuteMs;
/** This many transfers of a volume must fail within an hour. */
export const transferFailuresMin = 3;
export const missedStandbyRunsMax = 3;
/** The time in which the swarm normally copies an image to a second node. */
export const imageCopyGraceMs: number = 10 * minuteMs;

/** Metrics about the whole swarm are taken from the leader, so that each alert fires once. */
const onLeader = (expression: string) =>
  `${expression} and on (instance) swarm_manager_leader == 1`;
/** For trouble that has no metric of its own, Prometheus repeats the managers' alert. */
const repeated = (rule: string) => ({
  expression: onLeader(`shoal_alert_firing{rule="${rule}"}`),
  nameLabel: "subject",
});

const service = {
  advise: (name: string) => say`Run ${command("service explain", name)}.`,
  recovery: "Service $name has recovered",
  nameLabel: "service_name",
};
const node = { recovery: "Node $name is ready again", nameLabel: "node_name" };
const volume = {
  advise: (name: string) => say`Run ${command("volume inspect", name)}.`,
  nameLabel: "volume_name",
};
const backup = { ...volume, recovery: "The backups of volume $name work again" };
const swarmBackup = {
  advise: () => say`Remove the cause, and run ${command("swarm backup")}.`,
  recovery: "The backups of the swarm work again",
};
const host = {
  advise: () => say`Run ${command("http ls")}.`,
  recovery: "$name has a valid certificate",
  nameLabel: "host",
};

export type RuleName =
  | "SwarmScaleMetricMissing"
  | "SwarmUpdateHeld"
  | "SwarmJobSkipsRuns"
  | "SwarmServiceUnreachable"
  | "SwarmServiceShort"
  | "SwarmUpdateRolledBack"
  | "SwarmUpdatePaused"
  | "HttpRouteFailing"
  | "SwarmServiceDown"
  | "SwarmServiceCrashLoop"
  | "SwarmServiceGivenUp"
  | "SwarmNodeCondition"
  | "SwarmNodeBlocked"
  | "SwarmNodeDown"
  | "SwarmNodeOutage"
  | "SwarmManagerLost"
  | "SwarmMaintenanceStopped"
  | "SwarmStateRestricted"
  | "SwarmStateFrozen"
  | "SwarmWithoutLeader"
  | "SwarmImageCopyMissing"
  | "SwarmBackupFails"
  | "SwarmBackupOverdue"
  | "VolumeStandbyStale"
  | "VolumeMoveStuck"
  | "VolumeLost"
  | "VolumeBackupFails"
  | "VolumeBackupOverdue"
  | "VolumeBackupCheckFailed"
  | "HttpProxyNotServing"
  | "CertificateFailing"
  | "CertificateExpiresSoon"
  | "AlertDeliveryFails";

export const alertRules: Readonly<Record<RuleName, AlertRule & { readonly recovery: string }>> = {
  SwarmScaleMetricMissing: {
    ...service,
    ...repeated("SwarmScaleMetricMissing"),
    severity: "warning",
    delayMs: 10 * minuteMs,
    summary: "Service $name lacks a metric for autoscaling",
    recovery: "Service $name has its metrics for autoscaling again",
  },
  SwarmUpdateHeld: {
    ...service,
    severity: "warning",
    delayMs: 5 * minuteMs,
    summary: "The update of service $name waits for an operator",
    recovery: "The update of service $name is not held anymore",
    expression: onLeader('shoal_service_state{state="held"} == 1'),
  },
  SwarmJobSkipsRuns: {
    ...service,
    severity: "warning",
    delayMs: 10 * minuteMs,
    summary: "Job $name has not ended, and its scheduled runs are skipped",
    expression: onLeader("shoal_service_skipped_runs > 0"),
  },
  SwarmServiceUnreachable: {
    ...service,
    severity: "warning",
    delayMs: 5 * minuteMs,
    summary: "The network policy of service $name refuses its proxy",
    recovery: "The network policy of service $name does not refuse a proxy anymore",
    expression: onLeader('shoal_service_state{state="unreachable"} == 1'),
  },
  SwarmServiceShort: {
    ...service,
    severity: "warning",
    delayMs: 5 * minuteMs,
    summary: "Service $name cannot run all of its tasks",
    expression: onLeader("shoal_service_tasks_running < shoal_service_tasks_wanted"),
  },
  SwarmUpdateRolledBack: {
    ...service,
    ...repeated("SwarmUpdateRolledBack"),
    severity: "warning",
    delayMs: 0,
    summary: "The update of service $name has failed and was rolled back",
    advise: (name) =>
      say`${adviseOnFailedTasks(name)} If requests got a 5xx status, list them with ${command("http logs", name, { flags: ["--filter", "status=5xx", "--tail", "20"] })}.`,
    recovery: "Service $name is stable after its rollback",
  },
  SwarmUpdatePaused: {
    ...service,
    severity: "warning",
    delayMs: 0,
    summary: "The update of service $name is paused after a failure",
    expression: onLeader("shoal_service_update_paused == 1"),
  },
  HttpRouteFailing: {
    ...service,
    ...repeated("HttpRouteFailing"),
    severity: "critical",
    delayMs: minuteMs,
    summary: "A site of service $name answers with server errors",
    advise: () => say`Run ${command("http ls")}.`,
    recovery: "The sites of service $name do not answer with server errors anymore",
  },
  SwarmServiceDown: {
    ...service,
    severity: "critical",
    delayMs: 5 * minuteMs,
    summary: "Service $name has no running task",
    expression: onLeader("shoal_service_tasks_running == 0 and shoal_service_tasks_wanted > 0"),
  },
  SwarmServiceCrashLoop: {
    ...service,
    severity: "critical",
    delayMs: 0,
    summary: "Service $name is in a crash loop",
    expression: onLeader('shoal_service_state{state="crash-loop"} == 1'),
  },
  SwarmServiceGivenUp: {
    ...service,
    severity: "critical",
    delayMs: 0,
    summary: "A task of $name has failed and is not restarted",
    expression: onLeader('shoal_service_state{state=~"given-up|failed"} == 1'),
  },
  SwarmNodeCondition: {
    ...node,
    severity: "warning",
    delayMs: minuteMs,
    summary: "Node $name has a condition",
    advise: () => say`Run ${command("info")} on a manager.`,
    recovery: "The condition of node $name has ended",
    expression: onLeader('max without (cause, effect) (shoal_node_condition{effect!="block"})'),
  },
  SwarmNodeBlocked: {
    ...node,
    severity: "critical",
    delayMs: minuteMs,
    summary: "Node $name cannot start tasks",
    advise: () => say`Run ${command("info")} on a manager.`,
    recovery: "The condition of node $name has ended",
    expression: onLeader('max without (cause, effect) (shoal_node_condition{effect="block"})'),
  },
  SwarmNodeDown: {
    ...node,
    severity: "warning",
    delayMs: minuteMs,
    summary: "Node $name is down",
    advise: (name) =>
      say`Start the node again. If it is gone for good, run ${command("alert explain", name)}.`,
    expression: onLeader('shoal_node_ready{availability!="drain"} == 0'),
  },
  SwarmNodeOutage: {
    ...node,
    ...repeated("SwarmNodeOutage"),
    severity: "critical",
    delayMs: minuteMs,
    summary: "Node $name is down",
    advise: (name) => say`Run ${command("alert explain", name)}.`,
  },
  SwarmManagerLost: {
    ...node,
    severity: "critical",
    delayMs: minuteMs,
    summary: "Manager $name is unreachable",
    advise: (name) => say`Run ${command("alert explain", name)}.`,
    expression: "shoal_raft_peer_active == 0",
    nameLabel: "peer",
  },
  SwarmMaintenanceStopped: {
    ...repeated("SwarmMaintenanceStopped"),
    severity: "critical",
    delayMs: 0,
    summary: "The upgrade or reboot of node $name needs an operator",
    advise: (name) => say`Run ${command("alert explain", name)}.`,
    recovery: "The upgrade or reboot of node $name does not need an operator anymore",
  },
  SwarmStateRestricted: {
    ...repeated("SwarmStateRestricted"),
    severity: "critical",
    delayMs: minuteMs,
    summary: "The swarm refuses updates and new objects",
    advise: () =>
      say`Run ${command("info")} on the leader, and free space on the manager that it names.`,
    recovery: "The swarm accepts updates again",
  },
  SwarmStateFrozen: {
    severity: "critical",
    delayMs: minuteMs,
    summary: "The managers cannot store changes",
    advise: () =>
      say`Run ${command("info")} on each manager, and free or repair the disk that it names.`,
    recovery: "The managers store changes again",
    expression: "shoal_raft_frozen == 1",
    nameLabel: "instance",
  },
  SwarmWithoutLeader: {
    severity: "critical",
    delayMs: minuteMs,
    summary: "The swarm has no leader",
    advise: () =>
      say`Start or reconnect the other managers. Only if they are gone for good, run ${command("swarm recover")}.`,
    recovery: "The swarm has a leader again",
    expression: "sum(swarm_manager_leader) == 0",
    nameLabel: "instance",
  },
  SwarmImageCopyMissing: {
    ...repeated("SwarmImageCopyMissing"),
    severity: "warning",
    delayMs: imageCopyGraceMs,
    summary: "An image that no registry has lacks a second copy",
    advise: () => say`Run ${command("info")} on a manager.`,
    recovery: "No image of a service lacks a copy anymore",
  },
  SwarmBackupFails: {
    ...swarmBackup,
    ...repeated("SwarmBackupFails"),
    severity: "warning",
    delayMs: 0,
    summary: "A backup of the swarm has failed or is incomplete",
  },
  SwarmBackupOverdue: {
    ...swarmBackup,
    ...repeated("SwarmBackupOverdue"),
    severity: "critical",
    delayMs: 0,
    summary: "The swarm has missed two scheduled backups",
  },
  VolumeStandbyStale: {
    ...volume,
    severity: "warning",
    delayMs: 10 * minuteMs,
    summary: "The standby copy of volume $name is outdated",
    recovery: "The standby copy of volume $name is current again",
    expression: onLeader(
      `shoal_volume_standby_age_seconds > ${missedStandbyRunsMax} * shoal_volume_standby_interval_seconds`,
    ),
  },
  VolumeMoveStuck: {
    ...volume,
    severity: "warning",
    delayMs: 0,
    summary: "The move or restore of volume $name makes no progress, or fails repeatedly",
    recovery: "No move or restore of volume $name is stuck anymore",
    expression: onLeader(
      `(shoal_volume_transfer_stalled_seconds > ${transferStalledMsMax / 1000} or shoal_volume_transfer_failures >= ${transferFailuresMin})`,
    ),
  },
  VolumeLost: {
    ...volume,
    ...repeated("VolumeLost"),
    severity: "critical",
    delayMs: 0,
    summary: "The data of volume $name is unavailable",
    recovery: "Volume $name can be used again",
  },
  VolumeBackupFails: {
    ...backup,
    severity: "warning",
    delayMs: 0,
    summary: "A backup of volume $name, or the cleanup of its repository, has failed",
    expression: onLeader("shoal_volume_backup_failed == 1"),
  },
  VolumeBackupOverdue: {
    ...backup,
    severity: "critical",
    delayMs: 0,
    summary: "Volume $name has missed two scheduled backups",
    expression: onLeader("shoal_volume_backup_overdue == 1"),
  },
  VolumeBackupCheckFailed: {
    ...backup,
    severity: "critical",
    delayMs: 0,
    summary: "The backups of volume $name may not restore",
    expression: onLeader("shoal_volume_backup_check_failed == 1"),
  },
  HttpProxyNotServing: {
    severity: "critical",
    delayMs: 2 * minuteMs,
    summary: "The HTTP proxy on $name does not serve",
    advise: () => say`Run ${command("http nodes")}.`,
    recovery: "The HTTP proxy on $name has recovered",
    expression: "shoal_http_proxy_serving == 0",
    nameLabel: "instance",
  },
  CertificateFailing: {
    ...host,
    severity: "warning",
    delayMs: minuteMs,
    summary: "$name does not get a new certificate",
    expression: onLeader("shoal_http_certificate_failures > 0"),
  },
  CertificateExpiresSoon: {
    ...host,
    severity: "critical",
    delayMs: 15 * minuteMs,
    summary: "$name has no certificate, or one that expires soon",
    expression: onLeader("shoal_http_certificate_expiry_timestamp_seconds < time() + 7 * 86400"),
  },
  AlertDeliveryFails: {
    ...repeated("AlertDeliveryFails"),
    severity: "warning",
    delayMs: 10 * minuteMs,
    summary: "Alerts do not reach the receiver $name",
    advise: (name) => say`Correct the cause, and run ${command("alert receiver test", name)}.`,
    recovery: "Alerts reach the receiver $name again",
  },
};

/** The rules on metrics that the managers do not collect. */
export const prometheusOnlyRules: Readonly<Record<string, AlertRule>> = {
  SwarmTaskWaits: {
    severity: "warning",
    delayMs: 0,
    summary: "A task has waited {{ $value | humanizeDuration }} for a node",
    advise: () => `No node has capacity for it, meets its constraints or has its volumes.`,
    expression: onLeader("shoal_tasks_longest_wait_seconds > 300"),
    nameLabel: "instance",
  },
  SwarmTasksFail: {
    severity: "warning",
    delayMs: 0,
    summary: "Tasks of $name fail repeatedly",
    advise: (name) => say`Run ${command("service ps", name, { flags: ["--no-trunc"] })}.`,
    expression: onLeader("increase(shoal_task_failures_total[10m]) > 5"),
    nameLabel: "service_name",
  },
  HttpRouteErrors: {
    severity: "warning",
    delayMs: 5 * minuteMs,
    summary: "$name answers more than 5 % of its requests with a 5xx status",
    advise: () => say`Run ${command("http logs", null, { flags: ["--since", "5m"] })}.`,
    expression:
      'sum by (route) (rate(shoal_http_responses_total{code="5xx"}[5m])) > 0.05 * sum by (route) (rate(shoal_http_responses_total[5m]))',
    nameLabel: "route",
  },
  ContainersUnhealthy: {
    severity: "warning",
    delayMs: 5 * minuteMs,
    summary: "{{ $value }} containers on $name are unhealthy",
    advise: () =>
      say`Run ${command("ps", null, { flags: ["--filter", "health=unhealthy"] })} on that node.`,
    expression: "shoal_containers_unhealthy > 0",
    nameLabel: "instance",
  },
  ContainerNearMemoryLimit: {
    severity: "warning",
    delayMs: 5 * minuteMs,
    summary: "$name has used 90 % of its memory limit",
    advise: () => `The kernel kills it if it needs more.`,
    expression:
      'container_memory_working_set_bytes{id!="/"} > 0.9 * (container_spec_memory_limit_bytes > 0)',
    nameLabel: "name",
  },
  DataRootNearlyFull: {
    severity: "warning",
    delayMs: 5 * minuteMs,
    summary: "$name has less than 10 % of its disk left",
    advise: () => say`Run ${command("node df")}.`,
    expression: "shoal_data_root_available_bytes < 0.1 * shoal_data_root_size_bytes",
    nameLabel: "instance",
  },
  DaemonStalls: {
    severity: "warning",
    delayMs: 2 * minuteMs,
    summary: "The event loop of shoald on $name stalls for {{ $value | humanizeDuration }}",
    advise: () =>
      `Requests and heartbeats are delayed, and a leader can lose its role. Check the node's CPU load and free memory.`,
    expression: "shoal_event_loop_delay_max_seconds > 0.5",
    nameLabel: "instance",
  },
  AuditEntriesLost: {
    severity: "warning",
    delayMs: 0,
    summary: "$name cannot write its audit log",
    advise: () =>
      say`Requests continue without being recorded. Run ${command("info")} on that node.`,
    expression: "increase(shoal_audit_entries_lost_total[10m]) > 0",
    nameLabel: "instance",
  },
};

const ranks = new Map(Object.keys(alertRules).map((name, index) => [name, index]));

/** Returns the position of a rule in the list. A rule of a later release comes last. */
export function rankOf(rule: string): number {
  return ranks.get(rule) ?? ranks.size;
}

export function fillName(template: string, name: string): string {
  return template.replaceAll("$name", () => name);
}
