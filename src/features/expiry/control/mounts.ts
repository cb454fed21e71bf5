/** Keeps the services of an expiring stack from writing to data that outlives it. */

import { failure } from "../../../lib/errors.ts";
import { findVolumeLifetime } from "../../../manager/common/expiring-stacks.ts";
import { findVolume } from "../../../manager/common/task-volumes.ts";
import { labelText, shoalLabels } from "../../../model/labels.ts";
import type { ServiceSpec } from "../../../model/service.ts";
import type { Mount } from "../../../model/task.ts";
import { setsVolumeLabels } from "../../../model/volume-declarations.ts";
import { isLocalDriver } from "../../../model/volume-driver.ts";
import type { View } from "../../../store/types.ts";
import { parseVolumeName } from "../../access/control/names.ts";
import { getStack, stackLabel } from "../../access/model/user.ts";
import { findListedCopies } from "../../volumes/control/node-lists.ts";
import { isNamedInStack } from "../model/lifetime.ts";

/** `before` is the service's current spec. Its one-off tasks and release steps have the same mounts. */
export function checkMounts(
  view: View,
  stack: string,
  spec: ServiceSpec,
  before: ServiceSpec | null,
): void {
  const known = new Set(before?.task.container.mounts.filter(isDeclared).map(getSource));
  for (const mount of spec.task.container.mounts) {
    const origin = findOrigin(mount, stack, spec.name);
    const isNew = origin === "own" && !known.has(mount.source);
    const problem =
      findProblem(mount, origin, stack) ?? (isNew ? findEarlierData(view, stack, mount) : null);
    if (problem === null) continue;
    throw failure(
      "failed-precondition",
      `stack ${stack} expires, so service ${spec.name} may not ${problem}`,
    );
  }
}

/** Tells whose volume a mount names. It is null for a mount without a named volume. */
export function findOrigin(
  mount: Mount,
  stack: string,
  serviceName: string,
): "own" | "external" | "outside" | null {
  const { kind, source, volume } = mount;
  if (kind !== "volume" || !source) return null;
  const { prefix } = parseVolumeName(source, { name: serviceName, stack });
  if (getStack(volume?.labels ?? {}) !== stack) return "external";
  return isNamedInStack(prefix, stack) ? "own" : "outside";
}

function findProblem(
  { kind, source, target, readOnly, volume }: Mount,
  origin: ReturnType<typeof findOrigin>,
  stack: string,
): string | null {
  const advice = "mount it read-only, or use a plain volume of the stack";
  if (kind === "bind") return readOnly ? null : `write to the host path ${source}; ${advice}`;
  const { labels = {}, driver = null } = volume ?? {};
  if (origin === "external" || origin === "outside") {
    const own = `a volume of the stack has a name that begins with ${stack}_, and the label ${stackLabel}=${stack}`;
    const which = origin === "external" ? "is external" : "is named outside the stack";
    if (!readOnly) return `write to volume ${source}, which ${which}; ${advice} (${own})`;
    if (setsVolumeLabels(labels) || labelText(shoalLabels.volumeFiles, labels) !== undefined) {
      return `set the labels of volume ${source}, which ${which}; declare it with external: true`;
    }
  }
  const { name = "", options = {} } = driver ?? {};
  const isPlain = Object.keys(options).length === 0 || options["type"] === "tmpfs";
  if (readOnly || (isLocalDriver(name) && isPlain)) return null;
  return `write to the volume at ${target}, whose driver or options keep the data elsewhere; ${advice}`;
}

/** The nodes check this too, because the managers do not know every volume. */
function findEarlierData(view: View, stack: string, { source }: Mount): string | null {
  const managed = findVolume(view, source ?? "");
  const isEarlier =
    managed === undefined
      ? findListedCopies(view, source ?? "").some((copy) => copy.stack !== stack)
      : findVolumeLifetime(view, managed)?.stack !== stack;
  return isEarlier ? `use volume ${source}, which the stack has not created; rename it` : null;
}

function isDeclared({ volume }: Mount): boolean {
  return getStack(volume?.labels ?? {}) !== undefined;
}

function getSource({ source }: Mount): string | null {
  return source;
}
