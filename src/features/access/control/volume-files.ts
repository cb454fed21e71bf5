/** Decides who may read the current files of a managed volume: a user who could mount it on its node. */
import type { View } from "../../../store/types.ts";
import { getVolumeStack } from "../../volumes/control/lookup.ts";
import type { ManagedVolume } from "../../volumes/model/managed-volume.ts";
import { notFoundError, type UserSpec } from "../model/user.ts";
import { mayUseNode } from "./managers.ts";
import { checkVolumeName } from "./names.ts";
import { requireGrant } from "./rule.ts";
import { isVisible } from "./visibility.ts";

export function checkFileAccess(user: UserSpec, view: View, volume: ManagedVolume): void {
  const { name, nodeId } = volume;
  if (!isVisible(user, view, "volumes", volume)) {
    throw notFoundError(user, `volume ${name} not found`, true);
  }
  const context = { user, view, name, stack: getVolumeStack(view, volume) ?? "" };
  checkVolumeName(name, { ...context, name: "a service, or read its files" });
  if (!mayUseNode(user, view, nodeId)) requireGrant(context, "managers", "read files on a manager");
}
