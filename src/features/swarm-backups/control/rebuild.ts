/** Turns the rows of a backup into those of a swarm that has lost all of its nodes. */

import type { InstantMs } from "../../../lib/clock.ts";
import type { Random } from "../../../lib/random.ts";
import { requireCluster } from "../../../manager/common/lookup.ts";
import { insertRow, removeRow, updateRow } from "../../../store/actions.ts";
import type { Action, ActionGroup, View } from "../../../store/types.ts";
import { findSecret } from "../../volumes/control/backups/jobs.ts";
import {
  lineageOf,
  type ManagedVolume,
  newManagedVolume,
} from "../../volumes/model/managed-volume.ts";
import type { RestorePlan } from "../model/plan.ts";
import { getBackupPolicy, writeBackupState } from "./lookup.ts";
import { chooseServingVersions } from "./serving-versions.ts";

/**
 * Returns the writes, in order. `file` describes the repository, in base64. It replaces the swarm's
 * secret, because its address or keys may have changed.
 */
export function rebuildSwarm(
  view: View,
  plan: RestorePlan,
  file: string,
  now: InstantMs,
  random: Random,
): readonly ActionGroup[] {
  const volumes = [...view.table("volumes").all()].flatMap((row) => resetVolume(row, plan, random));
  // The restored state knows only the backup before its own.
  const last = {
    jobId: "",
    secretName: getBackupPolicy(view)?.secretName ?? "",
    snapshotId: plan.state.id,
    at: plan.state.time,
    index: view.index,
    imageCount: plan.images.length,
    missingSnapshotIds: [],
    warning: null,
  };
  const versions = chooseServingVersions(view, plan.state.time, now);
  return [
    versions.flatMap(({ group }) => group),
    [...removeNodes(view, plan), ...replaceSecret(view, file), ...resetSettings(view, plan)],
    [...volumes, writeBackupState(view, { restore: { plan, isJoining: true }, last })],
  ];
}

/** Removes the nodes with all that describes them. They cannot join again with their old identity. */
function removeNodes(view: View, { isDrill }: RestorePlan): ActionGroup {
  const cluster = requireCluster(view);
  const nodeIds = [...view.table("nodes").all()].map(({ id }) => id);
  const tables = ["nodes", "volumes", "nodeVolumes", "hostedManifests", "imageCopies"] as const;
  const removeAll = <T extends (typeof tables)[number]>(table: T) =>
    [...view.table(table).all()].map((row) => removeRow(table, row));
  // The tasks of a job record which of its work is done.
  const tasks = [...view.table("tasks").all()].filter((task) => task.jobIteration === undefined);
  return [
    updateRow("clusters", cluster, {
      removedNodes: [...cluster.removedNodes, ...nodeIds],
      isDrill: isDrill || undefined,
    }),
    ...tasks.map((task) => removeRow("tasks", task)),
    ...tables.flatMap(removeAll),
  ];
}

/** Returns the row of a volume without any copy. Its tasks wait until it is restored or forgotten. */
function resetVolume(volume: ManagedVolume, plan: RestorePlan, random: Random): readonly Action[] {
  if (volume.keptFrom !== undefined) return [];
  const { id, name, labels, labelSource, stack, generation, backup } = volume;
  const isUnused = volume.state === "unplaced" && !plan.volumes.some((one) => one.name === name);
  const row = newManagedVolume({
    id,
    name,
    labels,
    labelSource,
    stack,
    copyId: random.id(),
    lineage: lineageOf(volume),
    state: isUnused ? "unplaced" : "missing",
    generation: isUnused ? generation : generation + 1,
    backup: backup && { ...backup, job: null, requestId: null, verificationRequest: null },
  });
  return [insertRow("volumes", row)];
}

function replaceSecret(view: View, data: string): ActionGroup {
  const secret = findSecret(view, getBackupPolicy(view)?.secretName ?? "");
  if (secret === undefined || secret.spec.data === data) return [];
  return [updateRow("secrets", secret, { spec: { ...secret.spec, data } })];
}

/** A drill loses the settings that act on the world: receivers, the shared address and reboots. */
function resetSettings(view: View, { isDrill }: RestorePlan): ActionGroup {
  const http = [...view.table("http").all()].map((row) =>
    updateRow("http", row, {
      addressHolder: null,
      settings: { ...row.settings, address: isDrill ? null : row.settings.address },
    }),
  );
  const reboots = [...view.table("reboots").all()].map((row) =>
    updateRow("reboots", row, { current: null, pending: [], window: isDrill ? null : row.window }),
  );
  if (!isDrill) return [...http, ...reboots];
  return [
    ...http,
    ...reboots,
    ...[...view.table("alertReceivers").all()].map((row) => removeRow("alertReceivers", row)),
    ...[...view.table("httpHosts").all()].map((row) =>
      updateRow("httpHosts", row, { issuance: null, renewalRequestedAt: null }),
    ),
  ];
}
