/** Continues a restore once its servers have joined, and reports what has come up. */
import type { InstantMs } from "../../../lib/clock.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import type { Steps } from "../../../lib/steps.ts";
import { stackExpires } from "../../../manager/common/expiring-stacks.ts";
import { isDrill } from "../../../manager/common/lookup.ts";
import { findLostData } from "../../../manager/common/lost-data.ts";
import {
  describeMissingSteps,
  findMissingPreparation,
} from "../../../manager/common/missing-steps.ts";
import { findVolume, serviceVolumes } from "../../../manager/common/task-volumes.ts";
import { assessService } from "../../../manager/health/service-health.ts";
import type { Node } from "../../../model/node.ts";
import { isJob, type Service } from "../../../model/service.ts";
import { healthStates } from "../../../model/service-health.ts";
import { updateRow } from "../../../store/actions.ts";
import type { ActionGroup, View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { chooseRestoreNode, startRestore } from "../../volumes/control/backups/requests.ts";
import { volumeNoticeText } from "../../volumes/control/status.ts";
import type { PlannedVolume } from "../model/plan.ts";
import type { Restore } from "../model/state.ts";
import type { RestoredServiceJson, RestoreStatusJson } from "../model/status.ts";
import { findDrillExclusion } from "./holds.ts";
import { areCompatible } from "./layout.ts";
import { getBackupState, writeBackupState } from "./lookup.ts";

export function requireRestore(view: View): Restore {
  const { restore } = getBackupState(view);
  if (restore !== null) return restore;
  throw failure("not-found", "this swarm was not restored from a repository");
}

/** Gives the servers their labels. Later, a repeated command leaves the operator's changes alone. */
export function labelNodes(view: View): ActionGroup {
  const { plan, isJoining } = requireRestore(view);
  if (!isJoining) return [];
  const planned = (node: Node) =>
    plan.nodeLabels.find(({ hostname }) => hostname === node.description?.hostname)?.labels;
  const heirs = [...view.table("nodes").all()]
    .filter(({ state }) => state === "ready")
    .map((node) => ({ node, labels: { ...planned(node), ...node.spec.labels } }));
  // A planned server may have failed, and another one may have taken its place.
  for (const { hostname, labels } of plan.nodeLabels) {
    const isPlaced = heirs.some(
      ({ node, labels: own }) =>
        node.description?.hostname === hostname ||
        Object.entries(labels).every(([key, value]) => own[key] === value),
    );
    if (isPlaced) continue;
    const [heir] = heirs
      .filter((one) => areCompatible(one.labels, labels))
      .sort((a, b) => Object.keys(a.labels).length - Object.keys(b.labels).length);
    if (heir !== undefined) heir.labels = { ...labels, ...heir.labels };
  }
  return heirs
    .filter(({ node, labels }) => Object.keys(labels).length > Object.keys(node.spec.labels).length)
    .map(({ node, labels }) =>
      updateRow("nodes", node, {
        spec: { ...node.spec, labels },
        changedVersion: node.meta.version,
      }),
    );
}

/** Starts the restore of a volume, unless it has any data by now. Returns no action if it cannot start. */
export function restoreVolume(
  view: View,
  planned: PlannedVolume,
  now: InstantMs,
  random: Random,
): ActionGroup {
  const { name, secretId, snapshot, lineage } = planned;
  if (!awaitsData(name, view)) return [];
  const choice = chooseNode(planned, view, now);
  if ("problem" in choice) return [];
  const target = { name, nodeId: choice.nodeId, stack: undefined };
  return startRestore(view, target, { secretId, snapshot, lineage }, now, random).group;
}

export function releaseTasks(view: View): ActionGroup {
  const restore = requireRestore(view);
  return restore.isJoining
    ? [writeBackupState(view, { restore: { ...restore, isJoining: false } })]
    : [];
}

export function* describeRestore(view: View, now: InstantMs): Steps<RestoreStatusJson> {
  const { plan } = requireRestore(view);
  const volumes: RestoreStatusJson["Volumes"][number][] = [];
  for (const planned of plan.volumes) {
    volumes.push({ Name: planned.name, ...describeVolume(planned, view, now) });
    yield;
  }
  const services: RestoredServiceJson[] = [];
  for (const service of [...view.table("services").all()]) {
    services.push(yield* describeService(service, view, now));
  }
  return { Plan: plan, Volumes: volumes, Services: services };
}

export function awaitsData(name: string, view: View): boolean {
  const volume = findVolume(view, name);
  return volume?.state === "missing" && volume.nodeId === null && volume.transfer === null;
}

/** The plan knows neither reservations nor later changes, so another node may have to take the volume. */
function chooseNode(
  { name, hostname }: PlannedVolume,
  view: View,
  now: InstantMs,
): { readonly nodeId: string } | { readonly problem: string } {
  const plannedId = findNode(hostname, view)?.id;
  let problem = "";
  for (const reference of plannedId === undefined ? [null] : [plannedId, null]) {
    try {
      return { nodeId: chooseRestoreNode(view, { name, sourceName: name }, reference, now).id };
    } catch (error) {
      if (!(error instanceof ShoalError)) throw error;
      problem ||= error.message;
    }
  }
  return { problem };
}

function describeVolume(
  planned: PlannedVolume,
  view: View,
  now: InstantMs,
): Omit<RestoreStatusJson["Volumes"][number], "Name"> {
  const volume = findVolume(view, planned.name);
  if (volume === undefined) return { State: "failed", Message: "the volume was removed" };
  if (awaitsData(planned.name, view)) {
    const choice = chooseNode(planned, view, now);
    const reason = "problem" in choice ? choice.problem : volume.failures.at(-1)?.reason;
    return { State: "failed", Message: reason ?? "its restore has not started" };
  }
  if (volume.nodeId === null && volume.transfer === null) {
    return { State: "failed", Message: "the volume was forgotten" };
  }
  if (volume.state === "ready") return { State: "restored", Message: `on ${volume.nodeName}` };
  return { State: "restoring", Message: volumeNoticeText(volume, view) ?? volume.state };
}

function* describeService(
  service: Service,
  view: View,
  now: InstantMs,
): Steps<RestoredServiceJson> {
  const { spec } = service;
  const { state, summary, error, running, wanted } = yield* assessService(service, view, now);
  const common = { Name: spec.name, State: state };
  const exclusion = isDrill(view) ? findDrillExclusion(spec.task, isJob(spec)) : null;
  if (exclusion !== null) return { ...common, Outcome: "excluded", Message: exclusion };
  // A job's last run may have failed before the backup.
  const isUp = healthStates[state] === "ok" || state === "held" || state === "failed";
  const Message = isUp || error === null ? summary : `${summary}: ${error}`;
  const missing = findMissingPreparation(service, view);
  const stack = getStack(spec.labels);
  if (stack !== undefined && stackExpires(view, stack)) {
    const problem = describeLostPreview(stack, view) ?? (isUp && missing === null ? null : Message);
    if (problem !== null) {
      const text = `stack ${stack} expires, so the restore does not wait for it: ${problem}`;
      return { ...common, Outcome: "excluded", Reason: "preview", Message: text };
    }
  }
  if (missing !== null && (isUp || (healthStates[state] === "problem" && state !== "waiting"))) {
    const text = `${describeMissingSteps(missing)}; ${running} of ${wanted} tasks running`;
    return { ...common, Outcome: "blocked", Reason: "missing-steps", Message: text };
  }
  if (isUp) return { ...common, Outcome: "up", Message };
  const reason = [...view.table("tasks").by("service", service.id)].find(
    ({ status }) => status.state === "pending" && status.error !== null,
  )?.status.error;
  if (lacksData(service, view) && reason != null)
    return { ...common, Outcome: "blocked", Message: reason };
  return { ...common, Outcome: "pending", Message };
}

function lacksData(service: Service, view: View): boolean {
  return (
    serviceVolumes(service, view).some(({ name }) => awaitsData(name, view)) ||
    Object.keys(service.dataLocations ?? {}).some(
      (slot) => findLostData(service, Number(slot), view) !== null,
    )
  );
}

function describeLostPreview(stack: string, view: View): string | null {
  if (![...view.table("services").by("stack", stack)].some((one) => lacksData(one, view)))
    return null;
  return `its data was not backed up; run "shoal stack rm --volumes ${stack}" and deploy it again`;
}

function findNode(hostname: string | null, view: View): Node | undefined {
  return [...view.table("nodes").all()].find(
    ({ description }) => description?.hostname === hostname,
  );
}
