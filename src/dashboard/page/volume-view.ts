/** The page of a managed volume, with its location, its copies, its backups and its files. */

import { type ComponentChild, h } from "preact";
import type {
  ManagedVolumeJson,
  SnapshotJson,
  VolumeBackupJson,
} from "../../features/volumes/model/volume-types.ts";
import type { Propose } from "./dialog.ts";
import { apiRequest } from "./engine.ts";
import { formatAge, formatSize, formatTimeLeft } from "./format.ts";
import { onSubmit } from "./forms.ts";
import { HistoryCharts } from "./history-charts.ts";
import { hasRole } from "./identity.ts";
import { serviceLinks } from "./lists.ts";
import { loader } from "./loader.ts";
import type { Overview, VolumeRow } from "./overview.ts";
import { warningList } from "./plan-view.ts";
import { stackLink } from "./stack-proposals.ts";
import { factList, SearchableTable } from "./table.ts";
import { sectionTabs } from "./tabs.ts";
import { toFieldTime } from "./time-range.ts";
import { filesLink, filesSection } from "./volume-files.ts";
import { moveSection } from "./volume-move.ts";
import {
  formatSnapshotId,
  proposeBackup,
  proposeCancel,
  proposeRestore,
  volumeApiPath,
  volumeLink,
} from "./volume-proposals.ts";

interface Props {
  readonly row: VolumeRow;
  readonly section: string;
  readonly query: URLSearchParams;
  readonly overview: Overview;
  readonly propose: Propose;
}

const refreshIntervalMs = 2_000;
const shownSnapshotsMax = 50;

export function VolumeView(props: Props): ComponentChild {
  const { row, section, query } = props;
  const tabs = ["Overview", ...(hasRole("deployer") ? ["Files"] : [])];
  return h("article", null, [
    h("h1", null, row.name),
    sectionTabs(volumeLink(row.name), tabs, section),
    section === "files" ? filesSection(row.name, query) : overviewSection(props),
  ]);
}

function overviewSection(props: Props): ComponentChild {
  const { row, query, propose } = props;
  return [
    loader("volume", {
      load: () => apiRequest<ManagedVolumeJson>("GET", volumeApiPath(row.name)),
      intervalMs: refreshIntervalMs,
      render: (volume) => [
        statusPanel(volume, props),
        factList(listFacts(volume, props)),
        hasRole("admin") && moveSection(volume, propose),
        h("h2", null, "Backups"),
        backupSection(volume, props),
      ],
    }),
    h("h2", null, "Disk use"),
    h(HistoryCharts, { by: "volume", name: row.name, query }),
  ];
}

function statusPanel(volume: ManagedVolumeJson, { propose }: Props): ComponentChild {
  const { State, Notice, Transfer, Backup, Failures } = volume;
  const severity = State === "ready" && Notice === "" ? "ok" : "notice";
  const isBusy = Transfer !== null || (Backup?.Job?.Kind ?? "maintenance") !== "maintenance";
  const failure = Failures.at(-1);
  return h("section", { class: `verdict ${severity}`, "aria-label": "Status" }, [
    h("p", null, [h("span", { class: `state ${severity}` }, State), " ", Notice]),
    failure !== undefined &&
      !Notice.includes(failure.Reason) &&
      h("p", null, [h("b", null, "The last move or restore failed: "), failure.Reason]),
    isBusy &&
      hasRole("deployer") &&
      h(
        "p",
        null,
        h("button", { onClick: () => propose(proposeCancel(volume)) }, "Cancel the operation"),
      ),
  ]);
}

function listFacts(volume: ManagedVolumeJson, { row, overview }: Props) {
  const { NodeID, Node, Mode, Size, Stack, Services, Standby, Fallback, KeptFrom, KeptCopies } =
    volume;
  const nodeLink = (id: string, name: string) =>
    Object.hasOwn(overview.nodes, id) ? h("a", { href: `#/nodes/${id}` }, name) : name || "none";
  const copy = (dated: ManagedVolumeJson["Standby"]) =>
    dated && [nodeLink(dated.NodeID, dated.Node), `, ${formatAge(dated.TakenAt)} old`];
  const sizeAge =
    overview.nodes[NodeID]?.state === "ready"
      ? `measured about every ${row.sizeIntervalMs / 60_000} min`
      : "measured before its node became unavailable";
  const link = (name: string) => h("a", { class: "chip", href: volumeLink(name) }, name);
  return {
    Node: nodeLink(NodeID, Node),
    Mode: Mode === "follow" ? "follow (moves with its tasks)" : "pinned (stays until you move it)",
    Size: Size === null ? "not measured yet" : `${formatSize(Size)} (${sizeAge})`,
    Stack: Stack !== "" && h("a", { href: stackLink(Stack) }, Stack),
    "Used by":
      Services.length === 0
        ? "no service"
        : serviceLinks(overview, ({ name }) => Services.includes(name)),
    "Standby copy": copy(Standby) ?? "none",
    "Copy from the last move": copy(Fallback),
    "Kept copy of": KeptFrom && [link(KeptFrom.Name), `set aside ${formatAge(KeptFrom.At)} ago`],
    "Kept copies": KeptCopies.length > 0 && KeptCopies.map(link),
  };
}

function backupSection(volume: ManagedVolumeJson, { propose }: Props): ComponentChild {
  const { Name, Backup } = volume;
  if (Backup === null || Backup.Secret === "") {
    const last = Backup?.Last?.Snapshot.Time;
    return h("p", { class: "empty" }, [
      last === undefined
        ? "This volume is not backed up. The label "
        : `This volume is no longer backed up. Its last backup was made ${formatAge(last)} ago. The label `,
      h("code", null, "shoal.backup"),
      " turns backups on.",
    ]);
  }
  const { Last, Failure, DueAt, Schedule, Mode, CheckFailed } = Backup;
  return [
    factList({
      "Last backup": Last === null ? "none" : `${formatAge(Last.Snapshot.Time)} ago`,
      "Next backup": DueAt && formatTimeLeft(DueAt),
      Schedule: [h("code", null, Schedule), `, in the mode ${Mode}`],
      "In progress": describeJob(Backup),
    }),
    Failure !== null && h("p", { class: "error" }, `The last backup failed: ${Failure.Reason}`),
    CheckFailed && h("p", { class: "error" }, "The last check of the backups failed."),
    warningList(Last?.Warning ? [Last.Warning] : []),
    hasRole("deployer") && [
      h("p", null, h("button", { onClick: () => propose(proposeBackup(volume)) }, "Back up now")),
      h("h2", null, "Snapshots"),
      loader("snapshots", {
        load: () => apiRequest<SnapshotJson[]>("GET", `${volumeApiPath(Name)}/snapshots`),
        dependencies: [Last?.JobID],
        isExpensive: true,
        render: (snapshots) => snapshotList(Name, snapshots.toReversed(), propose),
      }),
    ],
  ];
}

function describeJob({ Job, QueuedJobID }: VolumeBackupJson): string | null {
  if (Job === null) return QueuedJobID === null ? null : "a backup is queued";
  if (Job.Locked) return `${Job.Kind}, waiting for the repository's lock`;
  if (Job.BytesTotal === 0) return Job.Kind;
  return `${Job.Kind}, ${formatSize(Job.BytesDone)} of ${formatSize(Job.BytesTotal)}`;
}

function snapshotList(name: string, snapshots: readonly SnapshotJson[], propose: Propose) {
  const rows = snapshots.map((snapshot) => {
    const { ID, Time, Size, Data = "unknown" } = snapshot;
    const submit = onSubmit(({ as }) => propose(proposeRestore(name, snapshot, as || name)));
    const input = { name: "as", placeholder: name, "aria-label": "Volume that receives the data" };
    return {
      key: ID,
      keywords: [ID, toFieldTime(Time), Data],
      cells: [
        h("code", null, formatSnapshotId(snapshot)),
        h("time", { title: Time }, `${toFieldTime(Time)} (${formatAge(Time)} ago)`),
        Size === null ? "" : formatSize(Size),
        Data,
        h("a", { href: filesLink({ volume: name, snapshot: ID, path: "" }) }, "Browse"),
        h("form", { class: "actions", onSubmit: submit }, [
          h("input", input),
          h("button", null, "Restore"),
        ]),
      ],
    };
  });
  return h(SearchableTable, {
    headers: ["ID", "Time", "Size", "Data", "Files", "Restore into"],
    rows,
    rowsMax: shownSnapshotsMax,
    emptyText: `The repository has no snapshot of this volume. Take one with \`shoal volume backup ${name}\`.`,
  });
}
