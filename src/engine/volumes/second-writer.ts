/** Decides whether a container may write to data beside another container of its node. */

import type { InstantMs } from "../../lib/clock.ts";
import { isDeepEqual } from "../../lib/deep-equal.ts";
import { failure, type ShoalError } from "../../lib/errors.ts";
import type { Container, MountPoint } from "../../model/container.ts";
import { projectLabel } from "../../model/image.ts";
import { ofService } from "../../model/mentions.ts";
import { taskError, WaitError } from "../../model/task-reason.ts";
import { describeDatabase, readOnlyAdvice, sharingAdvice } from "../../model/volume-writers.ts";
import { describeData } from "../../model/written-data.ts";
import type { DataContent } from "./database-files.ts";

export type Writer = Pick<
  Container,
  | "id"
  | "name"
  | "host"
  | "labels"
  | "mounts"
  | "volumeUse"
  | "imageId"
  | "entrypoint"
  | "args"
  | "declared"
  | "state"
  | "createdAt"
  | "startedAt"
  | "finishedAt"
> & { readonly spec: Pick<Container["spec"], "args"> };

/** A container that writes to a volume or a host path, and the one that wants to join it. */
export interface Sharing {
  readonly newcomer: Writer;
  readonly holder: Writer;
  /** The holder's mount of the data. */
  readonly mount: MountPoint;
  readonly isManaged: boolean;
}

/**
 * @limit Containers: Wait of a second replica for the first files in an empty volume, in
 * milliseconds, if the image declares a `VOLUME` there.
 */
const firstFilesMsMax = 15_000;
/** The same wait in a managed volume for which the image declares none. */
const undeclaredFirstFilesMsMax = 3_000;

const serviceLabel = "com.docker.swarm.service.name";
const composeServiceLabel = "com.docker.compose.service";
const oneOffLabel = "com.docker.compose.oneoff";
const shell = /(^|\/)(a|ba|da|z)?sh$/;

/**
 * Returns true for a tool that belongs beside the holder, such as a backup. It runs another program,
 * as another service of the same file or as a one-off command, or has already run beside the holder.
 */
export function isCompanion({ newcomer, holder }: Sharing, all: readonly Writer[]): boolean {
  if (runSameProgram(newcomer, holder)) return false;
  const [own, other] = [identify(newcomer), identify(holder)];
  if (own.service !== undefined && own.service === other.service && own.group === other.group) {
    return own.isOneOff || other.isOneOff;
  }
  if (own.group !== undefined && own.group === other.group) return true;
  const holderRuns = listRuns(holder, all);
  const otherPrograms = all.filter((one) => !runSameProgram(one, holder));
  return listRuns(newcomer, otherPrograms).some(({ start, end }) =>
    holderRuns.some((run) => run.start < end && start < run.end),
  );
}

/**
 * Returns when a container, or the other tasks of its service, ran on this node. After a reboot, the
 * record of a container that restarts by itself shows only its newest start, so its whole life counts.
 */
function listRuns(container: Writer, all: readonly Writer[]) {
  return all.flatMap((one) => {
    const { id, host, state, createdAt, startedAt, finishedAt } = one;
    if (startedAt === null || (id !== container.id && !isSameService(one, container))) return [];
    const restarts = ["always", "unless-stopped"].includes(host?.restart.name ?? "");
    const end = state === "running" ? Number.POSITIVE_INFINITY : (finishedAt ?? startedAt);
    return { start: restarts ? createdAt : startedAt, end };
  });
}

/** Returns the error for a task whose stack takes over a running Compose project, or null. */
export function findPredecessorConflict(sharing: Sharing): ShoalError | null {
  const { newcomer, holder, mount } = sharing;
  const project = getComposeProject(holder);
  if (project === undefined || project !== newcomer.volumeUse?.stack) return null;
  const text = `container ${holder.name} of the Compose project ${project} still writes to ${describeData(mount.source ?? "")}; run "docker stop ${holder.name}" on this node`;
  return new WaitError(taskError(text, { kind: "second-writer" }));
}

/** Returns the error for a newcomer that would be the second writer of a database, or null. */
export function findDatabaseConflict(
  sharing: Sharing,
  content: DataContent,
  now: InstantMs,
): ShoalError | null {
  const { newcomer, holder, mount } = sharing;
  // Redis writes its first file when it saves, which can be when it stops.
  const isNewRedis =
    content.isEmpty &&
    declaresVolume(holder, mount) &&
    [...holder.entrypoint, ...holder.args].some((word) =>
      /(^|\/)(redis|valkey)-server$/.test(word),
    );
  const database = content.database ?? (isNewRedis ? "Redis" : null);
  if (database === null) return content.isEmpty ? findFirstStartWait(sharing, now) : null;
  const rule = describeDatabase(mount.source ?? "", database);
  // A second server cannot use the files read-only, and must not be invited to share them.
  const sharingWays = mount.kind === "volume" ? sharingAdvice : readOnlyAdvice;
  const advice = runSameProgram(newcomer, holder) ? "give this one data of its own" : sharingWays;
  if (newcomer.host !== undefined) {
    const text = `${rule}, and container ${holder.name} writes to it; stop it first, or ${advice}`;
    return failure("conflict", text);
  }
  const { service = "" } = identify(holder);
  const areReplicas =
    isSameService(holder, newcomer) && [holder, newcomer].every((one) => !identify(one).isOneOff);
  if (areReplicas && getSlot(holder) === getSlot(newcomer)) {
    const text = `${rule}; waiting for the previous task to stop`;
    return new WaitError(taskError(text, { kind: "replaces-writer" }));
  }
  const text =
    holder.host !== undefined
      ? `waiting for container ${holder.name} on this node to stop`
      : areReplicas
        ? `waiting for task ${getSlot(holder)} to stop; run "shoal service scale ${service}=1"`
        : `waiting for the task ${ofService(service)} to stop; remove one of the services, or ${advice}`;
  return new WaitError(taskError(`${rule}; ${text}`, { kind: "second-writer" }));
}

/** Returns true if the image says that the container keeps data at or below the mount. */
export function declaresVolume({ declared }: Writer, { target }: MountPoint): boolean {
  const directory = (path: string) => `${path.replace(/\/+$/, "")}/`;
  return (declared?.volumes ?? []).some((path) => {
    const [own, mounted] = [directory(path), directory(target)];
    return own.startsWith(mounted) || mounted.startsWith(own);
  });
}

/** An image that Compose has built has the project's label too, so that label alone does not count. */
export function getComposeProject({
  host,
  labels,
}: Pick<Writer, "host" | "labels">): string | undefined {
  return host !== undefined && oneOffLabel in labels ? labels[projectLabel] : undefined;
}

/** Replicas start together, before the first one has written anything to recognize. */
function findFirstStartWait(sharing: Sharing, now: InstantMs): ShoalError | null {
  const { newcomer, holder, mount, isManaged } = sharing;
  if (newcomer.host !== undefined || !runSameProgram(newcomer, holder)) return null;
  const undeclaredMs = isManaged ? undeclaredFirstFilesMsMax : 0;
  const waitMs = declaresVolume(holder, mount) ? firstFilesMsMax : undeclaredMs;
  // The clock may have been set back.
  if (Math.abs(now - (holder.startedAt ?? now)) >= waitMs) return null;
  return new WaitError(
    `${describeData(mount.source ?? "")} is empty; waiting up to ${waitMs / 1_000} s to see whether its first writer creates a database`,
  );
}

/** Options do not make another program, but the script of a shell does. */
export function runSameProgram(a: Writer, b: Writer): boolean {
  if (!isDeepEqual(a.entrypoint, b.entrypoint)) return false;
  const [own, other] = [getCommand(a), getCommand(b)];
  if (a.imageId !== b.imageId) return own.length > 0 && isDeepEqual(own, other);
  // The entry points of official images pass options to their default command.
  const isDefault = (one: Writer, command: readonly string[]) =>
    one.spec.args.length === 0 || command.length === 0;
  return isDeepEqual(own, other) || (isDefault(a, own) && isDefault(b, other));
}

function getCommand({ entrypoint, args }: Writer): readonly string[] {
  const end = args.findIndex((word) => word.startsWith("-"));
  const words = end < 0 ? args : args.slice(0, end);
  return [...entrypoint.slice(-1), ...words].some((word) => shell.test(word)) ? args : words;
}

/** A stack and a Compose project of the same name are different groups. */
function identify({ host, labels, volumeUse }: Writer) {
  if (host === undefined) {
    const stack = volumeUse?.stack ?? undefined;
    const isOneOff = volumeUse?.isOneOff === true;
    return { group: stack && `stack ${stack}`, service: labels[serviceLabel], isOneOff };
  }
  const project = getComposeProject({ host, labels });
  const service = project && labels[composeServiceLabel];
  return {
    group: project && `project ${project}`,
    service,
    isOneOff: labels[oneOffLabel] === "True",
  };
}

function isSameService(a: Writer, b: Writer): boolean {
  return a.labels[serviceLabel] !== undefined && a.labels[serviceLabel] === b.labels[serviceLabel];
}

/** Returns the name of a task's container without the task's ID, such as `shop_db.1`. */
function getSlot({ name }: Writer): string {
  return name.slice(0, name.lastIndexOf("."));
}
