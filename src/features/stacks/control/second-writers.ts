/** Refuses a deployment whose tasks would only wait, because a database or a predecessor has another writer. */

import { say } from "../../../lib/advice.ts";
import { failure, type ShoalError } from "../../../lib/errors.ts";
import { findForeignWriter, listVolumeUses } from "../../../manager/common/databases.ts";
import { nodeName } from "../../../manager/common/lookup.ts";
import { findSpecVolumes, type WrittenVolume } from "../../../manager/common/writers.ts";
import { byObject, ofService } from "../../../model/mentions.ts";
import { isJob, type ServiceSpec } from "../../../model/service.ts";
import { hasManagedLabel } from "../../../model/volume-declarations.ts";
import {
  describeDatabase,
  manyWritersAdvice,
  readOnlyAdvice,
  sharingAdvice,
  writtenMounts,
} from "../../../model/volume-writers.ts";
import type { View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { type DeploymentStep, findStackService } from "./deployment-steps.ts";

/** `written` has the rows after the steps. What an earlier deployment has set up is never refused. */
export function checkSecondWriters(
  view: View,
  written: View,
  steps: readonly DeploymentStep[],
): void {
  for (const step of steps) {
    if (step.kind !== "service" || step.origin !== "file") continue;
    const before = findStackService(view, null, step.name)?.spec;
    for (const volume of findSpecVolumes(step.spec, written)) {
      const refusal = volume.allowsMany ? null : findRefusal(volume, step.spec, before, view);
      if (refusal !== null) throw refusal;
      if (volume.hasOneWriter && before) refuseLateRule(volume.name, before, view, written);
    }
  }
}

/** Two services would keep running, until the first that restarts waits for the other for ever. */
function refuseLateRule(name: string, before: ServiceSpec, view: View, written: View): void {
  const shared = findSpecVolumes(before, view).find(
    (one) => one.name === name && !one.hasOneWriter,
  );
  const keepsRunning = (spec: ServiceSpec | undefined) =>
    spec !== undefined && !isJob(spec) && countWriters(spec, name) > 0;
  const [first, second] = [...written.table("services").by("writes-volume", name)]
    .filter(
      ({ id, spec }) => keepsRunning(spec) && keepsRunning(view.table("services").get(id)?.spec),
    )
    .map(({ spec }) => spec.name)
    .sort();
  if (shared?.managed === undefined || first === undefined || second === undefined) return;
  throw failure(
    "failed-precondition",
    say`cannot limit volume ${name} to one writer: it is written ${byObject("service", first)} and ${byObject("service", second)}, and the next one to restart would wait for the other; nothing was deployed; ${readOnlyAdvice} in one of them, or keep it without that limit, which a database does not need`,
  );
}

function findRefusal(
  { name, managed, isExternal }: WrittenVolume,
  spec: ServiceSpec,
  before: ServiceSpec | undefined,
  view: View,
): ShoalError | null {
  const mount = writtenMounts(spec.task.container).find(({ source }) => source === name);
  // The tasks of other volumes can get separate copies on separate nodes.
  const isOneCopy =
    managed !== undefined ||
    hasManagedLabel(mount?.volume?.labels ?? {}) ||
    view.table("nodes").size === 1;
  const [was, now] = [before, spec].map((one) => countWriters(one, name)) as [number, number];
  if (isExternal || !isOneCopy || now <= was) return null;
  const refuse = (reason: string, advice: string) =>
    failure(
      "failed-precondition",
      `cannot deploy service ${spec.name}: ${reason}; nothing was deployed; ${advice}`,
    );
  for (const { nodeId, database, containers = [] } of listVolumeUses(name, view)) {
    const rule = database === undefined ? null : describeDatabase(name, database);
    const node = view.table("nodes").get(nodeId);
    const container = containers.find(
      ({ project }) => rule !== null || project === getStack(spec.labels),
    );
    if (container !== undefined && was === 0 && node?.state === "ready") {
      const writer = `container ${container.name} on node ${nodeName(view, nodeId)}`;
      return refuse(
        rule === null
          ? `${writer} still writes to volume ${name}`
          : `${rule}, and ${writer} writes to it`,
        `run "docker stop ${container.name}" on that node, which keeps the data, and deploy again`,
      );
    }
    if (rule === null) continue;
    const other = was === 0 ? findForeignWriter(name, spec, view) : undefined;
    if (other !== undefined) {
      return refuse(
        `${rule}, and the task ${ofService(other.spec.name)} has it`,
        `for a database of its own, give the volume another name in the file; to share it, ${sharingAdvice}`,
      );
    }
    if (now > 1) {
      return refuse(
        `${rule}, but ${now} tasks would write to it`,
        `deploy one replica, or, if the tasks coordinate their writes, ${manyWritersAdvice}`,
      );
    }
  }
  return null;
}

/** The node lets the tasks of a job write one after another. */
function countWriters(spec: ServiceSpec | undefined, name: string): number {
  if (!spec || !writtenMounts(spec.task.container).some(({ source }) => source === name)) return 0;
  return spec.mode.kind === "replicated" ? spec.mode.replicas : 1;
}
