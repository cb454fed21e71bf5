/** Decides which node an upgrade takes next, what forbids it, and whether a node has come back well. */
import { leaseDurationMs } from "../../../model/exclusive.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { NodeJson, ServiceJson, TaskJson } from "../../../specs/engine-types.ts";
import type { ManagedVolumeJson } from "../../volumes/model/volume-types.ts";
import type { ServiceCount } from "../model/shortfalls.ts";
import type { RebootJson } from "../model/status.ts";
import { compareVersions, isVersion } from "../model/version.ts";
import { normalizeArchitecture } from "./package-file.ts";

/** A task stops after two thirds of its lease, and a daemon may be stopped for two minutes. */
const leaseMsMin = 180_000;

export interface SwarmSurvey {
  readonly nodes: readonly NodeJson[];
  readonly services: readonly ServiceJson[];
  /** The running tasks of the services for which `hasShortLease` is true. */
  readonly leasedTasks: readonly TaskJson[];
  readonly hasAutolock: boolean;
  readonly volumes: readonly ManagedVolumeJson[];
  readonly reboot: RebootJson | null;
}

export interface UpgradeTarget {
  readonly version: string;
  readonly architectures: ReadonlySet<string>;
  /** The manager through which the command works. */
  readonly localNodeId: string;
  readonly isForced: boolean;
}

export const getHostname = ({ ID, Description }: NodeJson): string => Description?.Hostname || ID;
export const getVersion = (node: NodeJson): string => node.Description?.Engine?.EngineVersion ?? "";
export const getArchitecture = ({ Description }: NodeJson): string =>
  normalizeArchitecture(Description?.Platform?.Architecture ?? "");

export function getRole({ ManagerStatus }: NodeJson): "follower" | "leader" | "worker" {
  return ManagerStatus == null ? "worker" : ManagerStatus.Leader === true ? "leader" : "follower";
}

export function hasShortLease({ Spec }: ServiceJson): boolean {
  return (leaseDurationMs(Spec.Labels ?? {}) ?? leaseMsMin) < leaseMsMin;
}

/**
 * Returns the nodes that lack the version: followers, the leader, and then workers. The command's
 * own manager is the last follower, so that a broken package does not also cut the command off.
 */
export function listRemaining(
  nodes: readonly NodeJson[],
  { version, localNodeId }: Pick<UpgradeTarget, "version" | "localNodeId">,
): readonly NodeJson[] {
  const rank = (node: NodeJson) =>
    ({ follower: node.ID === localNodeId ? 1 : 0, leader: 2, worker: 3 })[getRole(node)];
  const byName = (a: NodeJson, b: NodeJson) =>
    getHostname(a).localeCompare(getHostname(b), "en", { numeric: true });
  return nodes
    .filter((node) => getVersion(node) !== version)
    .sort((a, b) => rank(a) - rank(b) || byName(a, b));
}

/** Returns everything that forbids taking the next node. Each entry names its remedy, unless that is to wait. */
export function listObstacles(survey: SwarmSurvey, target: UpgradeTarget): readonly string[] {
  const remaining = listRemaining(survey.nodes, target);
  const hasManager = remaining.some((node) => getRole(node) !== "worker");
  const obstacles = [
    ...survey.nodes.map((node) => {
      const absence = describeAbsence(node);
      return absence && `node ${getHostname(node)} is ${absence}`;
    }),
    ...remaining.map((node) => {
      const problem = findNodeProblem(node, target);
      return problem && `node ${getHostname(node)} ${problem}`;
    }),
    survey.hasAutolock && hasManager
      ? 'autolock is on, so each manager would stay locked; run "shoal swarm update --autolock=false" for the time of the upgrade'
      : null,
    ...(target.isForced ? [] : listShortLeases(survey, remaining)),
    ...listWork(survey),
  ];
  return obstacles.filter((obstacle) => obstacle !== null);
}

/** Returns the state of a node that is not in service, or null. */
export function describeAbsence({ Status, ManagerStatus }: NodeJson): string | null {
  if (Status.State !== "ready") return Status.State;
  return ManagerStatus == null || ManagerStatus.Reachability === "reachable" ? null : "unreachable";
}

export function countServices(services: readonly ServiceJson[]): readonly ServiceCount[] {
  return services
    .filter(({ Spec }) => (Spec.Mode?.ReplicatedJob ?? Spec.Mode?.GlobalJob) == null)
    .map(({ ID, Spec, ServiceStatus }) => ({
      id: ID,
      name: Spec.Name ?? ID,
      running: ServiceStatus?.RunningTasks ?? 0,
      desired: ServiceStatus?.DesiredTasks ?? 0,
    }));
}

function findNodeProblem(node: NodeJson, { version, architectures }: UpgradeTarget): string | null {
  const current = getVersion(node);
  if (!isVersion(current)) return "has not reported a version of Shoal";
  if (compareVersions(current, version) > 0) {
    return `runs ${current}, which is newer than ${version}, and downgrades are not supported`;
  }
  if ((node.Description?.Engine?.FeatureLevel ?? Number.NaN) < featureLevels.delivery) {
    return "runs an early build of 0.1.0; upgrade it by hand";
  }
  if (!architectures.has(getArchitecture(node))) {
    return `needs a package for ${getArchitecture(node)}; add it with --package`;
  }
  if (node.Spec.Availability !== "active") {
    return `has the availability ${node.Spec.Availability}, so it cannot run the job that installs the package; run "shoal node update --availability active ${getHostname(node)}", or upgrade it by hand first`;
  }
  const condition = node.Status.Conditions?.find(({ Effect }) => Effect === "block");
  return condition === undefined ? null : `has the condition ${condition.Kind}, and takes no task`;
}

function listShortLeases(survey: SwarmSurvey, remaining: readonly NodeJson[]): readonly string[] {
  const isManager = (node: NodeJson) => getRole(node) !== "worker";
  // Without a quorum, no node can renew a lease.
  const losesQuorum = remaining.some(isManager) && survey.nodes.filter(isManager).length < 3;
  const nodeIds = new Set(remaining.map(({ ID }) => ID));
  const affected = new Set(
    survey.leasedTasks
      .filter(({ NodeID = "" }) => losesQuorum || nodeIds.has(NodeID))
      .map(({ ServiceID }) => ServiceID),
  );
  return survey.services
    .filter(({ ID }) => affected.has(ID))
    .map(
      ({ Spec }) =>
        `the lease of the exclusive service ${Spec.Name} may expire while a daemon restarts; run "shoal service update --label-add shoal.exclusive=3m ${Spec.Name}", which replaces its tasks, or accept the risk with --force`,
    );
}

function listWork({ services, volumes, reboot }: SwarmSurvey): readonly string[] {
  const isUpdating = ({ UpdateStatus }: ServiceJson) =>
    ["updating", "rollback_started"].includes(UpdateStatus?.State ?? "");
  const isMoving = ({ Transfer, State }: ManagedVolumeJson) =>
    Transfer != null || State === "activating";
  return [
    ...services.filter(isUpdating).map(({ Spec }) => `service ${Spec.Name} is being updated`),
    ...volumes.filter(isMoving).map(({ Name }) => `volume ${Name} is being moved or restored`),
    ...(reboot === null
      ? []
      : [`the reboot of ${reboot.Hostname} has not ended; see "shoal node reboot --status"`]),
  ];
}
