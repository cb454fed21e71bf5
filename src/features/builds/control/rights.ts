/** Decides what a user's builds may do. `user` is null for an admin. */

import { failure } from "../../../lib/errors.ts";
import { stackExpires } from "../../../manager/common/expiring-stacks.ts";
import { type Image, projectLabel } from "../../../model/image.ts";
import { familiarName, parseReference } from "../../../specs/image/reference.ts";
import type { View } from "../../../store/types.ts";
import { requireBuildGrant } from "../../access/control/image-names.ts";
import { isBuiltName } from "../../access/control/image-owners.ts";
import { requireGrant } from "../../access/control/rule.ts";
import { checkUlimits } from "../../access/control/spec-rules.ts";
import { findGrantTime } from "../../access/control/visibility.ts";
import {
  deny,
  listPatterns,
  notFoundError,
  ownsStack,
  type UserSpec,
} from "../../access/model/user.ts";
import { type BuildJson, isImageOf } from "../model/build-log.ts";
import type { BuildJob, ImageDefinition } from "../model/messages.ts";
import type { PlannedBuild } from "../model/source.ts";

export function checkStack(user: UserSpec | null, stack: string): void {
  if (user === null || ownsStack(user, stack)) return;
  throw notFoundError(
    user,
    `stack ${stack} not found`,
    true,
    "a project is named after its folder, unless its Compose file has the key name",
  );
}

export function checkSource(
  user: UserSpec | null,
  stack: string,
  { name, kind }: { readonly name: string; readonly kind: ImageDefinition["kind"] },
): void {
  requireRepositoryName(name);
  if (user === null) return;
  if (kind === "build") requireBuildGrant(user, `build the image ${name}`);
  if (isBuiltName(stack, name) && !name.includes("/")) return;
  throw deny(user, "stack", `build the image ${name}: its name must be ${stack}_NAME`);
}

export function checkJob(view: View, user: UserSpec | null, stack: string, job: BuildJob): void {
  const { name, definition } = job;
  const { kind, network, ulimits } = definition;
  checkSource(user, stack, { name, kind });
  if (user !== null) checkBuildSettings(view, user, stack, { name, network, ulimits });
}

/** Makes the checks of `checkJob` before the build is sent. */
export function checkBuildRights(
  view: View,
  user: UserSpec,
  stack: string,
  build: PlannedBuild,
): void {
  checkSource(user, stack, { name: build.name, kind: "build" });
  checkBuildSettings(view, user, stack, build);
}

function checkBuildSettings(
  view: View,
  user: UserSpec,
  stack: string,
  { name, network, ulimits }: PlannedBuild,
): void {
  const context = { user, view, stack, name: `the build of ${name}` };
  if (network === "host") requireGrant(context, "host-network", "use the host's network");
  checkUlimits(ulimits, context);
}

/** Returns whether the record of a base image forbids a deployer's build to use it under `name`. */
export function isForeignBase(
  stack: string,
  name: string,
  { id, config }: Pick<Image, "id" | "config">,
): boolean {
  const builder = config.labels[projectLabel] ?? "";
  if (builder === stack) return false;
  // A reference that has an ID selects the image whatever its name.
  if (name.endsWith(id)) return true;
  // The manager has judged the name, which can look like one of this stack.
  const reference = parseReference(name);
  const isPinnedOnly = reference.tag === null && reference.digest !== null;
  return isPinnedOnly && /[_A-Z]/.test(builder) && isBuiltName(builder, familiarName(reference));
}

export function mayUseHostNetwork(user: UserSpec | null): boolean {
  return user === null || user.grants.includes("host-network");
}

export function requireRepositoryName(name: string): void {
  const reference = parseReference(name);
  if (reference.tag === null && reference.digest === null) return;
  throw failure("invalid", `invalid image name ${name}: expected a name without a tag or digest`);
}

/**
 * Returns the name under which a build shares its cache. Each preview is a new stack, so a deployer's
 * stacks that expire share that of their pattern. Whoever can write to it may deploy all of them.
 */
export function findCacheScope(view: View, user: UserSpec | null, stack: string): string {
  const [pattern = stack] =
    user !== null && stackExpires(view, stack) ? listPatterns(user, stack) : [];
  return pattern;
}

/**
 * As with the logs of tasks, a user reads what belongs to the current services or is newer than its
 * right to the stack. An earlier stack with the same name may have had another owner.
 */
export function selectReadableBuilds(
  view: View,
  user: UserSpec | null,
  stack: string,
  builds: readonly BuildJson[],
): readonly BuildJson[] {
  if (user === null) return builds;
  if (!ownsStack(user, stack)) return [];
  const grantedAt = findGrantTime(view, user, stack);
  const services = [...view.table("services").by("stack", stack)];
  return builds.filter(
    (build) =>
      Date.parse(build.StartedAt) >= grantedAt ||
      services.some(({ spec }) => isImageOf(build, spec.task.container.image)),
  );
}
