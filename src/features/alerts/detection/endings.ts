/** Says how an alert has ended: with a recovery, or because nothing is checked anymore. */
import { readBackupPolicy } from "../../../model/backup-policy.ts";
import { readLabel, shoalLabels } from "../../../model/labels.ts";
import type { Node } from "../../../model/node.ts";
import { parseSchedule } from "../../../model/schedule.ts";
import type { Service } from "../../../model/service.ts";
import { isAsleep } from "../../../model/sleep.ts";
import { isTerminal } from "../../../model/task-state.ts";
import type { View } from "../../../store/types.ts";
import { findActivePolicy } from "../../scaling/control/autoscaler.ts";
import { getBackupPolicy, getBackupState } from "../../swarm-backups/control/lookup.ts";
import { lineageOf, type ManagedVolume } from "../../volumes/model/managed-volume.ts";
import { hasServices } from "../control/subjects.ts";
import type { Alert } from "../model/alert.ts";
import { alertRules, fillName, type RuleName } from "../model/rules.ts";
import { isExempt } from "./down-services.ts";
import { needsCertificate } from "./find-troubles.ts";

/** The backup that ends a trouble may have begun this long before the alert. */
const backupLeadMs = 60_000;

/** Returns the summary of an alert that ends at once, because its subject is gone, or null. */
export function findDismissal({ subject: { kind, id, name } }: Alert, view: View): string | null {
  switch (kind) {
    case "service": {
      const service = view.table("services").get(id);
      if (service === undefined) return `Service ${name} was removed`;
      return isExempt(service, view) ? `The alerts of service ${name} were switched off` : null;
    }
    case "stack":
      return hasServices(view, name) ? null : `Stack ${name} was removed`;
    case "node":
      return view.table("nodes").get(id) ? null : `Node ${name} was removed`;
    case "volume":
      return view.table("volumes").get(id) ? null : `Volume ${name} was removed`;
    case "receiver":
      return view.table("alertReceivers").get(id) ? null : `The receiver ${name} was removed`;
    case "host": {
      const host = view.table("httpHosts").get(id);
      return host && needsCertificate(host) ? null : `${name} does not need a certificate anymore`;
    }
    default:
      return null;
  }
}

/** Returns the summary of an alert whose trouble has stayed away. */
export function describeEnd(alert: Alert, view: View): string {
  const { recovery = "The trouble of $name has ended" } = alertRules[alert.rule as RuleName] ?? {};
  return fillName(findOtherEnd(alert, view) ?? recovery, alert.subject.name);
}

/** Returns null if the rule's own text of a recovery is true. */
function findOtherEnd(alert: Alert, view: View): string | null {
  const { kind, id } = alert.subject;
  const isSwarmBackup = alert.rule === "SwarmBackupFails" || alert.rule === "SwarmBackupOverdue";
  if (isSwarmBackup) return findSwarmBackupEnd(alert, view);
  if (kind === "stack") {
    return alert.rule === "SwarmUpdateRolledBack"
      ? "The rollback of stack $name has ended"
      : "The failed deployment of stack $name has been replaced, or its services have recovered";
  }
  const service = kind === "service" ? view.table("services").get(id) : undefined;
  if (service !== undefined) return findServiceEnd(alert, service, view);
  const node = kind === "node" ? view.table("nodes").get(id) : undefined;
  if (node !== undefined) return findNodeEnd(alert, node);
  const volume = kind === "volume" ? view.table("volumes").get(id) : undefined;
  return volume === undefined ? null : findVolumeEnd(alert, volume);
}

function findSwarmBackupEnd({ startedAt }: Alert, view: View): string | null {
  if (getBackupPolicy(view) === null) return "The swarm is not backed up anymore";
  const lastAt = getBackupState(view).last?.at ?? Number.NEGATIVE_INFINITY;
  if (lastAt >= startedAt - backupLeadMs) return null;
  return "The backups of the swarm are not failing or overdue now, but none has succeeded since";
}

function findServiceEnd({ rule }: Alert, service: Service, view: View): string | null {
  const { mode, labels } = service.spec;
  if (mode.kind === "replicated" && mode.replicas === 0) return "Service $name was scaled to 0";
  if (mode.kind === "global") {
    const tasks = [...view.table("tasks").by("service", service.id)];
    if (tasks.every(({ desired }) => isTerminal(desired))) {
      return "Service $name has no task anymore, and none is wanted on any node";
    }
  }
  if (rule === "SwarmScaleMetricMissing" && findActivePolicy(service) === null) {
    return isAsleep(service)
      ? "Service $name is asleep, so its metrics are not checked"
      : "Service $name is not autoscaled anymore";
  }
  const isUnscheduled = rule === "SwarmJobSkipsRuns" && parseSchedule(labels) === null;
  return isUnscheduled ? "Job $name has no schedule anymore" : null;
}

function findNodeEnd({ rule, key }: Alert, node: Node): string | null {
  if (node.state !== "ready") return "Node $name is still down, but is not in use";
  if (rule === "HttpProxyNotServing" && node.description?.httpProxy === undefined) {
    return "Node $name does not run the HTTP proxy anymore";
  }
  if (rule !== "SwarmManagerLost") return null;
  if (node.manager === null) return "Node $name is not a manager anymore";
  return key === `node/${node.id}` ? null : "Manager $name can write to its disk again";
}

function findVolumeEnd(alert: Alert, volume: ManagedVolume): string | null {
  if (volume.nodeId === null) return "Volume $name starts again without its data";
  switch (alert.rule) {
    case "VolumeLost":
      return (alert.lineage ?? lineageOf(volume)) === lineageOf(volume)
        ? null
        : "Volume $name can be used again, but does not have its former data";
    case "VolumeStandbyStale":
      return readLabel(shoalLabels.volumeStandby, volume.labels) === null
        ? "Volume $name has no standby copy anymore"
        : null;
    case "VolumeBackupFails":
    case "VolumeBackupOverdue":
    case "VolumeBackupCheckFailed":
      return findBackupEnd(alert, volume);
    default:
      return null;
  }
}

function findBackupEnd({ rule, startedAt }: Alert, volume: ManagedVolume): string | null {
  const { backup, labels } = volume;
  const policy = readBackupPolicy(labels);
  if (backup === undefined || policy === null) return "Volume $name is not backed up anymore";
  const lastAt = backup.last?.snapshot.time ?? Number.NEGATIVE_INFINITY;
  const isChecked = rule === "VolumeBackupCheckFailed" && backup.last !== null;
  if (isChecked || lastAt >= startedAt - backupLeadMs) return null;
  return rule === "VolumeBackupOverdue" && policy.schedule === "off"
    ? "Volume $name has no backup schedule anymore"
    : "The backups of volume $name are not failing or overdue now, but none has succeeded since";
}
