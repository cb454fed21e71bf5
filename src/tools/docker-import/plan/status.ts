/** Compares a group that has begun its switch with what the two engines actually run. */
import { isActive, isRunningTask } from "../engine.ts";
import type { Inventory } from "../inventory.ts";
import type { GroupRecord, Phase } from "../journal.ts";
import { type ContainerSummary, serviceNameLabel } from "../types.ts";
import type { GroupPlan, GroupStatus } from "./types.ts";
import { isJob, isParked, type Workload } from "./workloads.ts";

const phaseDescriptions: Readonly<Record<Exclude<Phase, "switched">, string>> = {
  "sharing-volumes": "it still runs in Docker",
  "stopping-docker": "it may be stopped in both engines",
  "starting-shoal": "it is stopped in Docker, and runs in Shoal as far as it could start",
  "stopping-shoal": "it may be stopped in both engines",
  "starting-docker": "it is stopped in Shoal, and runs in Docker as far as it could start",
  "cleaning-up": "it is back in Docker, but Shoal still has parts of it",
};

export function describePhase({ phase }: GroupRecord): string {
  return phase === "switched" ? "it is in Shoal" : phaseDescriptions[phase];
}

/** Members are matched by name, because a deployment in Docker replaces them. */
export function isMember(plan: GroupPlan, workload: Workload): boolean {
  if (workload.kind === "service") return plan.services.some(({ name }) => name === workload.name);
  return plan.containers.some(
    ({ id, name, node }) =>
      id === workload.container.Id || (name === workload.name && node === workload.host.name),
  );
}

/** Returns the name of a volume of the group that a container on this node mounts. */
export function findSharedVolume(
  { volumes }: GroupPlan,
  node: string,
  { Mounts }: ContainerSummary,
): string | undefined {
  return volumes.find(
    (volume) => volume.node === node && Mounts?.some(({ Name }) => Name === volume.name),
  )?.name;
}

export function readGroupStatus(
  record: GroupRecord,
  workloads: readonly Workload[],
  inventory: Inventory,
): GroupStatus {
  const { plan, phase } = record;
  const command = (step: string) => `"shoal import docker ${step} ${plan.name}"`;
  if (phase !== "switched") {
    const advice = `run ${command("switch")} or ${command("back")}`;
    const obstacles = [
      `group ${plan.name}: its switch is not complete, and ${describePhase(record)}; ${advice}`,
    ];
    return {
      plan,
      state: `interrupted at ${phase}`,
      obstacles,
      notes: [],
      needsStopInDocker: false,
    };
  }
  const members = workloads.filter((item) => isMember(plan, item)).flatMap(describeIfStarted);
  const outsiders = findOutsiders(plan, inventory);
  const shoal = inspectShoal(plan, inventory);
  const needsStop = members.length > 0 && shoal.isRunning;
  const advice = needsStop
    ? `both engines may write to its data; stop it in Docker with ${command("switch")}`
    : `it does not run in Shoal; keep it in Docker with ${command("back --force")}`;
  const obstacles = [
    ...(members.length === 0 ? [] : [`${members.join(", ")}, and ${advice}`]),
    ...outsiders,
  ];
  return {
    plan,
    state:
      members.length === 0 ? "in Shoal" : needsStop ? "in Shoal and in Docker" : "in Docker again",
    obstacles: obstacles.map((text) => `group ${plan.name}: ${text}`),
    notes: shoal.notes,
    needsStopInDocker: needsStop && outsiders.length === 0,
  };
}

function describeIfStarted(workload: Workload): readonly string[] {
  if (workload.kind === "service") {
    const { Spec: spec } = workload.service;
    const isStopped = isJob(spec) || (isParked(spec) && workload.tasks.length === 0);
    return isStopped ? [] : [`service ${workload.name} was deployed again in Docker`];
  }
  const { State, HostConfig } = workload.container;
  const subject = `container ${workload.name} on ${workload.host.name}`;
  if (isActive({ State: State.Status })) return [`${subject} runs in Docker`];
  return HostConfig.RestartPolicy?.Name === "always" ? [`${subject} starts with dockerd`] : [];
}

/** Describes the containers in Docker that are not the group's, but use its volumes. */
function findOutsiders(plan: GroupPlan, { hosts }: Inventory): readonly string[] {
  return hosts.flatMap(({ name: node, docker }) =>
    (docker?.containers ?? []).filter(isActive).flatMap((container) => {
      const [name, service] = [getContainerName(container), container.Labels?.[serviceNameLabel]];
      const volume = findSharedVolume(plan, node, container);
      const isOwn =
        plan.containers.some(
          (own) => own.node === node && (own.name === name || own.id === container.Id),
        ) || plan.services.some((own) => own.name === service && !isJob(own.dockerSpec));
      if (volume === undefined || isOwn) return [];
      const advice =
        service === undefined ? `"docker stop ${name}" there` : `"docker service rm ${service}"`;
      return `container ${name} on ${node} uses volume ${volume} in Docker; stop it with ${advice}`;
    }),
  );
}

/** Finds out which of the members that ran in Docker run in Shoal. */
function inspectShoal(plan: GroupPlan, { shoal, hosts }: Inventory) {
  const services = plan.services
    .filter(({ tasks, dockerSpec }) => tasks.length > 0 && !isJob(dockerSpec))
    .map(({ name }) => {
      const id = shoal.services.find(({ Spec }) => Spec.Name === name)?.ID;
      const isRunning = shoal.tasks.some((task) => task.ServiceID === id && isRunningTask(task));
      return { subject: `service ${name}`, isRunning };
    });
  const containers = plan.containers
    .filter(({ isRunning }) => isRunning)
    .flatMap(({ name, node }) => {
      const listed = hosts.find((host) => host.name === node)?.shoal?.containers;
      if (listed === undefined) return [];
      const isRunning = listed.some((other) => getContainerName(other) === name && isActive(other));
      return { subject: `container ${name} on ${node}`, isRunning };
    });
  const members = [...services, ...containers];
  const stopped = members.filter(({ isRunning }) => !isRunning);
  return {
    isRunning: stopped.length < members.length,
    notes: stopped.map(({ subject }) => `${subject}: it does not run in Shoal`),
  };
}

/** A container also has a name with two slashes for each link to it. */
export function getContainerName({ Id, Names }: ContainerSummary): string {
  return Names.find((name) => name.lastIndexOf("/") === 0)?.slice(1) ?? Id;
}
