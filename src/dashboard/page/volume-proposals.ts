/** The changes that the dashboard can make to a managed volume. Its page shows their progress. */
import { h } from "preact";
import type { ManagedVolumeJson, SnapshotJson } from "../../features/volumes/model/volume-types.ts";
import type { Proposal } from "./dialog.ts";
import { ApiError, apiRequest } from "./engine.ts";
import { formatAge, formatSize } from "./format.ts";
import { linkWithQuery } from "./forms.ts";
import { warningList } from "./plan-view.ts";

const backupEffects: Readonly<Record<string, string>> = {
  pause: "Its containers are paused for at most 30 seconds.",
  stop: "Its tasks are stopped for at most 30 minutes.",
  live: "Its files are read while the tasks keep running.",
};

export function volumeApiPath(name: string): string {
  return `/shoal/v1/volumes/${encodeURIComponent(name)}`;
}

export function volumeLink(name: string): string {
  return `#/storage/${encodeURIComponent(name)}`;
}

export function formatSnapshotId({ ID }: SnapshotJson): string {
  return ID.slice(0, 8);
}

async function post(name: string, operation: string, query = {}): Promise<undefined> {
  await apiRequest("POST", linkWithQuery(`${volumeApiPath(name)}/${operation}`, query));
}

export function proposeBackup({ Name, Backup }: ManagedVolumeJson): Proposal {
  return {
    title: `Back up ${Name}`,
    prepare: async () => ({
      preview: `A snapshot of the volume is added to its repository. ${backupEffects[Backup?.Mode ?? ""] ?? ""}`,
      action: "Back up",
      run: () => post(Name, "backup"),
    }),
  };
}

export function proposeMove(
  { Name, Node, Size }: ManagedVolumeJson,
  node: { readonly id: string; readonly name: string },
): Proposal {
  const size = Size === null ? "the data" : `about ${formatSize(Size)}`;
  return {
    title: `Move ${Name} to ${node.name}`,
    prepare: async () => ({
      preview: `${node.name} copies ${size} while the tasks keep running. The tasks then stop for the last changes, and start on ${node.name}. Volumes that the same task mounts move too. If the move fails, the tasks start again on ${Node}.`,
      action: "Move",
      run: () => post(Name, "move", { node: node.id }),
    }),
  };
}

export function proposeCancel({ Name }: ManagedVolumeJson): Proposal {
  return {
    title: `Cancel the operation on ${Name}`,
    prepare: async () => ({
      preview:
        "The move, restore or backup in progress ends. The volume keeps its data and its node.",
      action: "Cancel the operation",
      isDangerous: true,
      run: () => post(Name, "cancel"),
    }),
  };
}

/** `target` is the volume that receives the data. It may be a new one. */
export function proposeRestore(name: string, snapshot: SnapshotJson, target: string): Proposal {
  const source = `snapshot ${formatSnapshotId(snapshot)}, which is ${formatAge(snapshot.Time)} old`;
  return {
    title: `Restore ${name}${target === name ? "" : ` as ${target}`}`,
    async prepare() {
      const replaced = await apiRequest<ManagedVolumeJson>("GET", volumeApiPath(target)).catch(
        (error: unknown) => {
          if (error instanceof ApiError && error.status === 404) return null;
          throw error;
        },
      );
      return {
        preview: [
          h(
            "p",
            null,
            `${replaced === null ? "The new volume" : "Volume"} ${target} receives the data of ${source}.`,
          ),
          warningList(listRestoreWarnings(snapshot, replaced)),
        ],
        action: "Restore",
        isDangerous: replaced !== null,
        run: () =>
          post(name, "restore", { snapshot: snapshot.ID, as: target === name ? "" : target }),
      };
    },
  };
}

function listRestoreWarnings({ Data }: SnapshotJson, replaced: ManagedVolumeJson | null): string[] {
  const warnings: string[] = [];
  if (Data === "earlier") warnings.push("The snapshot is of earlier data under this name.");
  if (Data === "other-swarm") warnings.push("Another swarm has taken this snapshot.");
  if (replaced === null) return warnings;
  const { Name, Node, State, Services } = replaced;
  const kept = State === "ready" ? ` Its current data becomes a kept copy on ${Node}.` : "";
  warnings.push(`Volume ${Name} loses every write that is not in the snapshot.${kept}`);
  if (Services.length > 0) warnings.push(`The tasks of ${Services.join(", ")} restart.`);
  return warnings;
}
