/** Checks that the names which a user chooses belong to the user's stacks. */

import { stackExpires } from "../../../manager/common/expiring-stacks.ts";
import { managersHaveLevel } from "../../../manager/common/feature-levels.ts";
import { findVolume, serviceVolumes } from "../../../manager/common/task-volumes.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import { isShortName } from "../../../model/scoped-names.ts";
import type { Service } from "../../../model/service.ts";
import type { Labels } from "../../../model/stored.ts";
import type { Mount } from "../../../model/task.ts";
import { isGeneratedHostname } from "../../../model/task-hostname.ts";
import type { View } from "../../../store/types.ts";
import { getVolumeStack } from "../../volumes/control/lookup.ts";
import { findListedCopies } from "../../volumes/control/node-lists.ts";
import { withAllowedStacks } from "../../volumes/model/volume-owner.ts";
import {
  deny,
  formatStacks,
  getStack,
  isShared,
  ownsLabels,
  ownsStack,
  stackLabel,
  type UserSpec,
} from "../model/user.ts";
import { requireShare } from "./missing-rights.ts";
import type { RuleContext } from "./rule.ts";

/** Returns the stack of a new object. Throws unless both its label and its name are the user's. */
export function requireOwnName(
  user: UserSpec,
  view: View,
  noun: string,
  { name, labels }: { readonly name: string; readonly labels: Labels },
): string {
  const stack = getStack(labels);
  if (stack === undefined || !ownsStack(user, stack)) {
    throw deny(
      user,
      "stack",
      `create ${noun} ${name} ${stack === undefined ? "outside a stack" : `in stack ${stack}`}: the label ${stackLabel} must name one of the user's stacks (${formatStacks(user)})`,
    );
  }
  if (!name.startsWith(`${stack}_`)) {
    throw deny(user, "stack", `create ${noun} ${name}: its name must begin with ${stack}_`);
  }
  if (isReservedName(view, name, false)) {
    throw deny(user, "stack", `create ${noun} ${name}: the name belongs to another stack`);
  }
  return stack;
}

/**
 * Checks the name of a volume in a mount. The name may be a template, so the text before the first
 * variable part must already determine the stack.
 */
export function checkVolumeName(source: string, context: RuleContext): void {
  const { user, stack, name } = context;
  if (isShared(user, "volume", source) || isOwnVolumeName(source, context)) return;
  const own = stackExpires(context.view, stack)
    ? "give this stack, which expires, a volume of its own, without the keys name and external; "
    : "";
  const attempt = `mount volume ${source} in ${name}`;
  const reason = `${own}the name must begin with ${stack}_ and must not belong to another stack or to the admins`;
  const { isTemplate } = parseVolumeName(source, context);
  requireShare(user, { kind: "volume", name: isTemplate ? null : source, attempt, reason });
}

export function isOwnVolumeName(source: string, context: RuleContext): boolean {
  const { prefix, isTemplate } = parseVolumeName(source, context);
  if (!prefix.includes("_") || !ownsStack(context.user, prefix.split("_")[0])) return false;
  return (
    !isReservedName(context.view, prefix, isTemplate) &&
    !hasForeignData(prefix, isTemplate, context) &&
    !hasAdminData(source, context)
  );
}

/**
 * Returns true if another stack owns the data under a name. The nodes check this again when a task
 * starts, because the managers know only the names that the nodes have reported so far.
 */
function hasForeignData(name: string, isPrefix: boolean, { user, view }: RuleContext): boolean {
  const isForeign = (stack: string | undefined) => Boolean(stack) && !ownsStack(user, stack);
  const managed = isPrefix
    ? [...view.table("volumes").all()].filter((volume) => volume.name.startsWith(name))
    : [...view.table("volumes").by("name", name)];
  if (managed.length > 0) {
    return managed.some((volume) => volume.stack === "" || isForeign(getVolumeStack(view, volume)));
  }
  const owners = isPrefix ? [] : findListedCopies(view, name).map(({ stack }) => stack);
  return owners.some(isForeign) && !owners.some((stack) => ownsStack(user, stack));
}

/**
 * Returns true if the nodes have the name only as an ordinary volume without a stack. An earlier
 * release recorded none for a stack's own data, so a stack keeps a volume that it already mounts.
 */
function hasAdminData(source: string, context: RuleContext): boolean {
  const { user, view } = context;
  const { prefix, isTemplate } = parseVolumeName(source, context);
  const names = isTemplate
    ? [...view.table("nodeVolumes").all()].flatMap(({ volumes }) =>
        volumes.flatMap(({ name, stack }) => (stack === "" && name.startsWith(prefix) ? name : [])),
      )
    : [prefix];
  const isUnowned = (name: string) => {
    const owners = findListedCopies(view, name).map(({ stack }) => stack);
    return (
      findVolume(view, name) === undefined &&
      owners.includes("") &&
      !owners.some((stack) => ownsStack(user, stack))
    );
  };
  const unowned = [...new Set(names)].filter(isUnowned);
  if (unowned.length === 0) return false;
  const own = [...view.table("services").by("mounts-volumes", "yes")].filter(({ spec }) =>
    ownsLabels(user, spec.labels),
  );
  const isKept = own.some(
    ({ spec }) =>
      spec.name === context.name &&
      spec.task.container.mounts.some((mount) => mount.source === source),
  );
  const mounted = new Set(
    own.flatMap((service) => serviceVolumes(service, view).map(({ name }) => name)),
  );
  return !isKept && unowned.some((name) => !mounted.has(name));
}

/** Limits each named volume of a user's spec to the data of the user's stacks, unless it is shared. */
export function restrictMounts(mounts: readonly Mount[], context: RuleContext): readonly Mount[] {
  // A leader of an earlier release would replace the tasks for the new label.
  if (!managersHaveLevel(context.view, featureLevels.dataSafety)) return mounts;
  return mounts.map((mount) => {
    const { kind, source } = mount;
    if (kind !== "volume" || source === null || source === "") return mount;
    if (isShared(context.user, "volume", source)) return withAllowedStacks(mount, null);
    const [named = ""] = parseVolumeName(source, context).prefix.split("_");
    const stacks = [context.stack, named].filter((stack) => ownsStack(context.user, stack));
    return withAllowedStacks(mount, stacks);
  });
}

/** Returns the part of a volume's name that is the same for all tasks of the service. */
export function parseVolumeName(
  source: string,
  { name, stack }: Pick<RuleContext, "name" | "stack">,
): { readonly prefix: string; readonly isTemplate: boolean } {
  const expanded = source
    .replace(/^\{\{\s*\.Service\.Name\s*\}\}/, () => name)
    .replace(/^\{\{\s*index \.Service\.Labels "com\.docker\.stack\.namespace"\s*\}\}/, () => stack);
  const [prefix = ""] = expanded.split("{{");
  return { prefix, isTemplate: prefix !== expanded };
}

/**
 * Returns whether a name belongs to an admin's stack with an underscore: `shop_eu_data` belongs to
 * `shop_eu`, not to `shop`. If `isPrefix` is true, any continuation of the name counts.
 */
function isReservedName(view: View, name: string, isPrefix: boolean): boolean {
  for (const { spec } of view.table("services").all()) {
    const stack = getStack(spec.labels);
    if (stack === undefined || !stack.includes("_")) continue;
    if (name.startsWith(`${stack}_`) || (isPrefix && `${stack}_`.startsWith(name))) return true;
  }
  return false;
}

/** Rejects new DNS names on a shared network that would divert the traffic of another stack. */
export function checkSharedAliases(
  network: { readonly id: string; readonly spec: { readonly name: string } },
  aliases: readonly string[],
  { user, view, name, stack }: RuleContext,
): void {
  const takenNames = new Set<string>();
  const shortNames = new Set<string>();
  let currentAliases: readonly string[] = [];
  for (const { spec, scopedNetworks = [] } of view.table("services").by("network", network.id)) {
    const used = spec.task.networks.find(({ target }) => target === network.id)?.aliases ?? [];
    if (spec.name === name) currentAliases = used;
    if (ownsLabels(user, spec.labels)) continue;
    for (const taken of [spec.name, ...used]) {
      const isScoped =
        scopedNetworks.includes(network.id) && isShortName(taken, spec.name, getStack(spec.labels));
      (isScoped ? shortNames : takenNames).add(taken.toLowerCase());
    }
  }
  const canScope = managersHaveLevel(view, featureLevels.teams);
  for (const alias of aliases) {
    // The short name resolves only within the stack, so it cannot divert anything.
    if (canScope && isShortName(alias, name, stack)) continue;
    const attempt = `use the alias ${alias} for ${name} on the shared network ${network.spec.name}`;
    if (alias.includes(".")) {
      throw deny(user, "alias", `${attempt}: a name with a dot could hide another DNS name`);
    }
    // Another stack that later gives a service this name must not block the updates of this one.
    const isContested = shortNames.has(alias.toLowerCase()) && !currentAliases.includes(alias);
    const [named] = view.table("services").by("name", alias.toLowerCase());
    const isForeignName = named !== undefined && !ownsLabels(user, named.spec.labels);
    if (isForeignName || isContested || takenNames.has(alias.toLowerCase())) {
      throw deny(
        user,
        "alias",
        `${attempt}: the name belongs to a service of another stack; ${isShortName(alias, name, stack) ? "rename the service in the stack file, or upgrade all managers" : "choose another alias"}`,
      );
    }
  }
}

/**
 * Returns the fields that scope the names which a deployer chooses on shared networks. Names that an
 * admin or an earlier release published stay as they are until a deployer changes them.
 */
export function recordScopedNetworks(
  view: View,
  before: Service | undefined,
  { spec: { task }, scopedNetworks = [] }: Omit<Service, "meta">,
  writer: UserSpec | null,
): Pick<Service, "scopedNetworks"> {
  if (writer === null || !managersHaveLevel(view, featureLevels.teams)) return {};
  const networks = view.table("networks");
  const [earlier, { hostname }] = [before?.spec.task.container.hostname, task.container];
  // The host name that the managers add to a project is not the user's change.
  const isSameHostname =
    earlier === hostname || (earlier === null && isGeneratedHostname(hostname));
  const added = task.networks.flatMap(({ target, aliases }) => {
    const network = networks.get(target);
    if (network === undefined || ownsLabels(writer, network.spec.labels)) return [];
    const current = before?.spec.task.networks.find((other) => other.target === target)?.aliases;
    const isUnchanged =
      isSameHostname && current !== undefined && aliases.every((alias) => current.includes(alias));
    return isUnchanged || scopedNetworks.includes(target) ? [] : [target];
  });
  if (added.length === 0) return {};
  return {
    scopedNetworks: [...scopedNetworks.filter((id) => networks.get(id) !== undefined), ...added],
  };
}
