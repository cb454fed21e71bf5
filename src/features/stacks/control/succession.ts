/**
 * Finds the services of a deployment that take over the data of others, as after a rename. Placement
 * keeps their tasks apart (manager/common/succession.ts). This file makes sure that it can.
 */

import { command, named, say, withCode } from "../../../lib/advice.ts";
import { failure } from "../../../lib/errors.ts";
import { listDependencies } from "../../../manager/common/dependencies.ts";
import { findSpecVolumes, firstSlot } from "../../../manager/common/writers.ts";
import { readOwnNames } from "../../../model/etc-entries.ts";
import { isJob, type Service, type ServiceSpec } from "../../../model/service.ts";
import { readOnlyAdvice, sharingAdvice } from "../../../model/volume-writers.ts";
import {
  describeData,
  findWrittenData,
  isHostPath,
  listWrittenData,
} from "../../../model/written-data.ts";
import type { View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { type DeploymentStep, findStackService } from "./deployment-steps.ts";
import { checkSecondWriters } from "./second-writers.ts";

export interface Succession {
  /** The new spec of the service that begins to write the data. */
  readonly successor: ServiceSpec;
  /** The service that has written it so far, and that the deployment does not give it to. */
  readonly predecessor: Service;
  /** The name of a volume, or a path of the host. */
  readonly data: string;
  /** What the deployment does to the predecessor. An `orphan` is not in the file, and stays. */
  readonly fate: "removed" | "updated" | "orphan";
}

export function listSuccessions(
  view: View,
  stack: string | null,
  steps: readonly DeploymentStep[],
): readonly Succession[] {
  if (stack === null) return [];
  const stepsByName = new Map(
    steps.filter(({ kind }) => kind.endsWith("service")).map((step) => [step.name, step]),
  );
  const leaving = new Map<string, Pick<Succession, "predecessor" | "fate">[]>();
  for (const predecessor of view.table("services").by("stack", stack)) {
    const step = stepsByName.get(predecessor.spec.name);
    const fate = step === undefined ? "orphan" : step.kind === "service" ? "updated" : "removed";
    const kept = step?.kind === "service" ? listData(step.spec) : [];
    for (const data of listData(predecessor.spec)) {
      if (kept.includes(data)) continue;
      leaving.set(data, [...(leaving.get(data) ?? []), { predecessor, fate }]);
    }
  }
  return steps.flatMap((step) => {
    if (step.kind !== "service") return [];
    const successor = step.spec;
    const current = findStackService(view, stack, step.name);
    const had = current === undefined ? [] : listData(current.spec);
    return listData(successor)
      .filter((data) => leaving.has(data) && !had.includes(data))
      .filter((data) => !allowsManyWriters(successor, data, view))
      .flatMap((data) => (leaving.get(data) ?? []).map((one) => ({ ...one, successor, data })));
  });
}

/** Throws if a predecessor would never stop. `written` has the rows after the steps of the file. */
export function checkSuccessions(
  view: View,
  written: View,
  steps: readonly DeploymentStep[],
): void {
  checkSecondWriters(view, written, steps);
  // Nothing may keep a user from going back.
  const first = steps.find((step) => step.kind === "service" && step.origin === "file");
  const stack = first?.kind === "service" ? (getStack(first.spec.labels) ?? null) : null;
  for (const succession of listSuccessions(view, stack, steps)) {
    const { successor, predecessor, data, fate } = succession;
    const { name } = predecessor.spec;
    if (isJob(successor) || !mayRun(predecessor.spec)) continue;
    if (fate === "orphan" && mayBeRenamed(succession)) {
      const sharing = isHostPath(data) ? readOnlyAdvice : sharingAdvice;
      throw failure(
        "failed-precondition",
        withCode(
          "renamed-service",
          say`service ${named("service", successor.name)} would write to ${describeData(data)} beside service ${named("service", name)}, which the file no longer defines but which keeps running; nothing was deployed; if the service was renamed, deploy with --prune, which stops ${name} first; if both must run, ${sharing}`,
        ),
      );
    }
    if (fate === "updated" && dependsOn(written, predecessor.id, successor.name)) {
      throw failure(
        "failed-precondition",
        say`service ${successor.name} cannot take ${describeData(data)} from service ${name}, which depends on it and so would never stop; nothing was deployed; run ${command("service rm", name)}, which keeps its data, and deploy again`,
      );
    }
  }
}

/**
 * Returns the position of the first step that takes data from a service with a later step, or the
 * number of steps. Between those two writes, both specs would have the data.
 */
export function findFirstEarlySuccessor(
  view: View,
  stack: string | null,
  steps: readonly DeploymentStep[],
): number {
  const positions = new Map(
    steps.flatMap(({ kind, name }, index) => (kind === "service" ? [[name, index] as const] : [])),
  );
  return listSuccessions(view, stack, steps).reduce((first, { successor, predecessor }) => {
    const own = positions.get(successor.name) ?? first;
    return own < (positions.get(predecessor.spec.name) ?? -1) ? Math.min(first, own) : first;
  }, steps.length);
}

/**
 * Teams deploy several stack files under one name, such as one with a backup tool, and many
 * services mount the same directory of a host for different purposes.
 */
function mayBeRenamed({ successor, predecessor: { spec }, data }: Succession): boolean {
  const findTarget = (one: ServiceSpec) =>
    one.task.container.mounts.find((mount) => findWrittenData(mount, firstSlot(one)) === data)
      ?.target;
  const getRepository = ({ task }: ServiceSpec) =>
    task.container.image.replace(/(:[^/]*)?(@.*)?$/, "");
  const isProject = successor.task.container.hosts.some((line) => readOwnNames(line) !== null);
  return (
    getRepository(successor) === getRepository(spec) ||
    findTarget(successor) === findTarget(spec) ||
    (isProject && !isHostPath(data))
  );
}

function mayRun({ mode }: ServiceSpec): boolean {
  return mode.kind === "global" || (mode.kind === "replicated" && mode.replicas > 0);
}

function dependsOn(view: View, serviceId: string, name: string): boolean {
  const needed = new Set([view.table("services").get(serviceId) ?? []].flat());
  for (const one of needed) for (const other of listDependencies(one, view)) needed.add(other);
  return [...needed].some(({ spec }) => spec.name === name);
}

function allowsManyWriters(spec: ServiceSpec, data: string, view: View): boolean {
  return findSpecVolumes(spec, view).some(({ name, allowsMany }) => name === data && allowsMany);
}

function listData(spec: ServiceSpec): readonly string[] {
  return listWrittenData(spec.task.container, firstSlot(spec));
}
