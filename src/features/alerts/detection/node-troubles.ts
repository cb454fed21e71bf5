/** Finds the troubles of nodes. */
import { command, getText, joinAdvice, type Message, say } from "../../../lib/advice.ts";
import type { Steps } from "../../../lib/steps.ts";
import type { DiskReports, WriteMode } from "../../../manager/raft-disk/policy.ts";
import type { Node, NodeCondition } from "../../../model/node.ts";
import {
  adviseOnNodeCondition,
  conditionsOf,
  describeCondition,
  findRemedy,
  isBlocked,
} from "../../../model/node-conditions.ts";
import { isTerminal } from "../../../model/task-state.ts";
import type { View } from "../../../store/types.ts";
import { findMaintenanceFailures, isUnderMaintenance } from "../../maintenance/control/status.ts";
import { hostnameOf } from "../../volumes/control/lookup.ts";
import { type Subject, swarmSubject } from "../model/alert.ts";
import { announcedAbsenceMs, listedServicesMax } from "../model/limits.ts";
import { alertRules, type RuleName } from "../model/rules.ts";
import { adviseOnAbsence, listHeldVolumes } from "./node-advice.ts";
import type { Findings, NodeCause } from "./trouble.ts";

/** What only the leader knows. */
export interface LeaderFacts {
  /** The Raft IDs of the voters that do not respond, or cannot write their log. */
  readonly lostPeers: ReadonlySet<string>;
  readonly voterCount: number;
  /** The states of the managers' disks by Raft ID. A healthy disk may be absent. */
  readonly disks: DiskReports;
  readonly writeMode: WriteMode;
  readonly isClockDoubted: boolean;
}

/** The facts of an only manager that has no trouble. */
export const healthyLeader: LeaderFacts = {
  lostPeers: new Set(),
  voterCount: 1,
  disks: new Map(),
  writeMode: "open",
  isClockDoubted: false,
};

/** The conditions of the data root's disk. A disk that gets worse is one trouble. */
const diskKinds: readonly string[] = [
  "disk-low",
  "disk-full",
  "inodes",
  "read-only-disk",
  "slow-disk",
];
/** A manager's log fails before the node has found out why, which its alert should say. */
const diagnosisMs = 30_000;

type Absence = { readonly rule: RuleName; readonly graceMs: number | undefined } | "planned" | null;

const blockedEffect = "Until the condition ends, a task that needs this node cannot start.";

const toSubject = (node: Node): Subject => ({
  kind: "node",
  id: node.id,
  name: hostnameOf(node),
  stack: "",
});

/** A worker that was drained or has left may be switched off, so its absence is no trouble. */
function judgeAbsence(node: Node, view: View): Absence {
  if (node.state === "ready" || node.description === null) return null;
  if (isUnderMaintenance(view, node.id)) return "planned";
  const isDismissed = node.spec.availability === "drain" || node.silence?.hasLeft === true;
  if (node.manager === null && isDismissed) return null;
  const isAnnounced = node.hostShutdown === true;
  return {
    rule: node.manager === null ? "SwarmNodeDown" : "SwarmManagerLost",
    graceMs: isAnnounced ? announcedAbsenceMs : undefined,
  };
}

/** Returns whether the node's own alert explains the trouble of something that needs the node. */
export function findNodeCause(node: Node | undefined, view: View): NodeCause {
  if (node === undefined) return null;
  const absence = judgeAbsence(node, view);
  if (absence === "planned" || isUnderMaintenance(view, node.id)) return "planned";
  const isReadyButBlocked = node.state === "ready" && isBlocked(node);
  const rule = absence?.rule ?? (isReadyButBlocked ? "SwarmNodeBlocked" : null);
  if (rule === null) return null;
  const origin = { nodeName: hostnameOf(node), severity: alertRules[rule].severity };
  return { origin, graceMs: absence?.graceMs };
}

export function* findNodeTroubles(findings: Findings, view: View, facts: LeaderFacts): Steps {
  for (const node of [...view.table("nodes").all()]) {
    findAbsence(findings, node, view, facts);
    findConditions(findings, node, view, facts);
    findProxyTrouble(findings, node, view);
    yield;
  }
  findRestriction(findings, view, facts);
  for (const { nodeId, ...text } of findMaintenanceFailures(view)) {
    const node = view.table("nodes").get(nodeId);
    const subject = node ? toSubject(node) : swarmSubject;
    const rule = "SwarmMaintenanceStopped";
    findings.add(`node/${nodeId}/maintenance`, [{ rule, subject, describe: () => text }]);
  }
}

const isLost = (node: Node, { lostPeers }: LeaderFacts) =>
  lostPeers.has(node.manager?.raftId ?? "");

/** Returns true if a running manager does not count toward the quorum because of its disk. */
function isLostByDisk(node: Node, facts: LeaderFacts): boolean {
  if (node.state !== "ready" || !isLost(node, facts)) return false;
  return (
    facts.disks.get(node.manager?.raftId ?? "") === "failed" ||
    conditionsOf(node).some(({ kind, effect }) => diskKinds.includes(kind) && effect !== "warn")
  );
}

function findAbsence(findings: Findings, node: Node, view: View, facts: LeaderFacts): void {
  const key = `node/${node.id}`;
  // An alert that is open must not report a recovery when its cause becomes known.
  if (isLostByDisk(node, facts)) return void findings.undecided.add(key);
  const absence =
    judgeAbsence(node, view) ??
    (isLost(node, facts) ? ({ rule: "SwarmManagerLost", graceMs: undefined } as const) : null);
  if (absence === null) return;
  if (absence === "planned" || isUnderMaintenance(view, node.id)) {
    return void findings.undecided.add(key);
  }
  const describe = () => ({
    cause: [describeState(node), node.manager && describeQuorum(facts), describeVolumes(node, view)]
      .filter((text) => text !== null)
      .join("; "),
    advice: adviseOnAbsence(node, view),
    services: node.state === "ready" ? [] : listServices(node, view),
  });
  findings.add(key, [{ ...absence, subject: toSubject(node), describe }]);
}

function describeState(node: Node): string {
  if (node.state === "ready") return "it runs tasks, but does not store the swarm's state";
  if (node.hostShutdown === true) {
    return "its host was shut down and has not returned";
  }
  return node.state === "disconnected" ? "its daemon was stopped" : "it sends no heartbeats";
}

function describeQuorum({ lostPeers, voterCount }: LeaderFacts): string {
  const working = voterCount - lostPeers.size;
  const isLast = working <= Math.floor(voterCount / 2) + 1;
  return `${working} of ${voterCount} managers work${isLast ? ", and the next failure ends the quorum" : ""}`;
}

function describeVolumes(node: Node, view: View): string | null {
  const names = listHeldVolumes(node, view).map(({ name }) => name);
  if (names.length === 0 || node.state === "ready") return null;
  const more = names.length > 5 ? ` and ${names.length - 5} more` : "";
  return `services that need its volumes (${names.slice(0, 5).join(", ")}${more}) cannot run`;
}

/** The tasks of a silent node keep the last state that it reported. */
function listServices(node: Node, view: View): readonly string[] {
  const names = new Set<string>();
  for (const { serviceId, status } of view.table("tasks").by("node", node.id)) {
    const service = view.table("services").get(serviceId);
    if (service !== undefined && !isTerminal(status.state)) names.add(service.spec.name);
    if (names.size === listedServicesMax) break;
  }
  return [...names].sort();
}

function findConditions(findings: Findings, node: Node, view: View, facts: LeaderFacts): void {
  const diskKey = findDiskKey(node, view);
  const groups = new Map<string, readonly NodeCondition[]>();
  for (const condition of conditionsOf(node)) {
    const key = diskKinds.includes(condition.kind) ? diskKey : `node/${node.id}/${condition.kind}`;
    groups.set(key, [...(groups.get(key) ?? []), condition]);
  }
  if (node.state !== "ready" || isUnderMaintenance(view, node.id)) {
    // The last conditions of a worker that was drained and switched off concern nobody.
    if (node.state !== "ready" && judgeAbsence(node, view) === null) return;
    for (const key of [diskKey, ...groups.keys()]) findings.undecided.add(key);
    return;
  }
  const subject = toSubject(node);
  for (const [key, conditions] of groups) {
    const kinds = conditions.map(({ kind }) => kind).join(", ");
    const isBlocking = conditions.some(({ effect }) => effect === "block");
    const describe = () => ({
      summary: isBlocking ? null : `Node ${subject.name} has the condition ${kinds}`,
      cause: conditions.map(describeCondition).join("; "),
      advice: isBlocking
        ? say`${listRemedies(conditions, findRemedy) ?? ""} ${blockedEffect}`
        : listRemedies(conditions, adviseOnNodeCondition),
    });
    const rule = isBlocking ? "SwarmNodeBlocked" : "SwarmNodeCondition";
    findings.add(key, [{ rule, subject, describe }]);
  }
  if (!isLostByDisk(node, facts)) return;
  const conditions = groups.get(diskKey) ?? [];
  const describe = () => ({
    summary: `Manager ${subject.name} cannot write to its disk`,
    cause: [
      ...conditions.map(describeCondition),
      "its Raft log cannot be written",
      describeQuorum(facts),
    ].join("; "),
    advice: say`${listRemedies(conditions, findRemedy) ?? "Free space on its disk, or repair it."} The manager then recovers by itself.`,
  });
  const graceMs = conditions.length === 0 ? diagnosisMs : undefined;
  findings.add(diskKey, [{ rule: "SwarmManagerLost", subject, graceMs, describe }]);
}

/** An earlier release has a key for each kind of disk condition, and its open alert continues. */
function findDiskKey({ id }: Node, view: View): string {
  const isOpen = (key: string) => view.table("alerts").by("key", key).next().done !== true;
  const keys = ["disk", ...diskKinds].map((kind) => `node/${id}/${kind}`);
  return keys.find(isOpen) ?? `node/${id}/disk`;
}

function listRemedies(
  conditions: readonly NodeCondition[],
  advise: (condition: NodeCondition) => Message,
): Message | null {
  const byText = new Map(conditions.map(advise).map((remedy) => [getText(remedy), remedy]));
  byText.delete("");
  return byText.size === 0 ? null : joinAdvice([...byText.values()], " ");
}

function findRestriction(findings: Findings, view: View, facts: LeaderFacts): void {
  const { writeMode, disks } = facts;
  if (writeMode !== "restricted" && writeMode !== "removals-only") return;
  const describe = () => {
    const managers = [...view.table("nodes").by("manager", "yes")];
    const isFull = ({ manager }: Node) =>
      ["full", "exhausted"].includes(disks.get(manager?.raftId ?? "") ?? "");
    const list = (nodes: readonly Node[]) => nodes.map(hostnameOf).sort().join(", ");
    const full = list(managers.filter(isFull));
    const lost = list(managers.filter((node) => isLost(node, facts)));
    const tasks = writeMode === "restricted" ? "are still replaced" : "are not replaced either";
    return {
      cause: `the quorum depends on the full disk of ${full || "a manager"}; deployments, updates, scale-ups and joins are refused, and failed tasks ${tasks}`,
      advice: say`${lost ? `Bring back ${lost}, or free` : "Free"} space on ${full || "that manager"}. ${command("node df")} shows what uses the disk, and removals and scale-downs still work.`,
    };
  };
  const rule = "SwarmStateRestricted";
  findings.add("swarm/restricted", [{ rule, subject: swarmSubject, describe }]);
}

function findProxyTrouble(findings: Findings, node: Node, view: View): void {
  const proxy = node.description?.httpProxy;
  if (proxy === undefined || proxy.isServing) return;
  const key = `node/${node.id}/proxy`;
  if (node.state !== "ready") {
    if (judgeAbsence(node, view) !== null) findings.undecided.add(key);
    return;
  }
  const describe = () => ({ cause: proxy.problem });
  findings.add(key, [{ rule: "HttpProxyNotServing", subject: toSubject(node), describe }]);
}
