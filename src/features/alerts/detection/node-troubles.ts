/** Finds the troubles of nodes. */
import type { Steps } from "../../../lib/steps.ts";
import type { Node } from "../../../model/node.ts";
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
import type { Findings, NodeCause } from "./trouble.ts";

/** What only the leader knows of the other managers. */
export interface RaftFacts {
  /** The Raft IDs of the voters that do not respond, or cannot write their log. */
  readonly lostPeers: ReadonlySet<string>;
  readonly voterCount: number;
}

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

export function* findNodeTroubles(findings: Findings, view: View, raft: RaftFacts): Steps {
  for (const node of [...view.table("nodes").all()]) {
    findAbsence(findings, node, view, raft);
    findConditions(findings, node, view);
    findProxyTrouble(findings, node);
    yield;
  }
  for (const { nodeId, ...text } of findMaintenanceFailures(view)) {
    const node = view.table("nodes").get(nodeId);
    const subject = node ? toSubject(node) : swarmSubject;
    const rule = "SwarmMaintenanceStopped";
    findings.add(`node/${nodeId}/maintenance`, [{ rule, subject, describe: () => text }]);
  }
}

function findAbsence(findings: Findings, node: Node, view: View, raft: RaftFacts): void {
  const key = `node/${node.id}`;
  const isLost = raft.lostPeers.has(node.manager?.raftId ?? "");
  const absence =
    judgeAbsence(node, view) ??
    (isLost ? ({ rule: "SwarmManagerLost", graceMs: undefined } as const) : null);
  if (absence === null) return;
  if (absence === "planned" || isUnderMaintenance(view, node.id)) {
    return void findings.undecided.add(key);
  }
  const describe = () => ({
    cause: [describeState(node), node.manager && describeQuorum(raft), describeVolumes(node, view)]
      .filter((text) => text !== null)
      .join("; "),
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

function describeQuorum({ lostPeers, voterCount }: RaftFacts): string {
  const working = voterCount - lostPeers.size;
  const isLast = working <= Math.floor(voterCount / 2) + 1;
  return `${working} of ${voterCount} managers work${isLast ? ", and the next failure ends the quorum" : ""}`;
}

function describeVolumes(node: Node, view: View): string | null {
  const names = [...view.table("volumes").by("node", node.id)]
    .filter(({ nodeId, keptFrom }) => nodeId === node.id && keptFrom === undefined)
    .map(({ name }) => name);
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

function findConditions(findings: Findings, node: Node, view: View): void {
  for (const condition of conditionsOf(node)) {
    // A disk that fills up is one trouble.
    const key = `node/${node.id}/${condition.kind.replace(/^disk-(low|full)$/, "disk")}`;
    if (node.state !== "ready" || isUnderMaintenance(view, node.id)) {
      findings.undecided.add(key);
      continue;
    }
    const isBlocking = condition.effect === "block";
    const name = hostnameOf(node);
    const describe = () => ({
      summary: isBlocking ? null : `Node ${name} has the condition ${condition.kind}`,
      cause: describeCondition(condition),
      advice: isBlocking
        ? `${findRemedy(condition)} ${blockedEffect}`
        : adviseOnNodeCondition(condition) || null,
    });
    const rule = isBlocking ? "SwarmNodeBlocked" : "SwarmNodeCondition";
    findings.add(key, [{ rule, subject: toSubject(node), describe }]);
  }
}

function findProxyTrouble(findings: Findings, node: Node): void {
  const proxy = node.description?.httpProxy;
  if (proxy === undefined || proxy.isServing) return;
  const key = `node/${node.id}/proxy`;
  if (node.state !== "ready") return void findings.undecided.add(key);
  const describe = () => ({ cause: proxy.problem });
  findings.add(key, [{ rule: "HttpProxyNotServing", subject: toSubject(node), describe }]);
}
