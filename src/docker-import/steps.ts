/** The five steps of `shoal import docker`. Each can be repeated, also after it was killed. */
import { failure } from "../lib/errors.ts";
import type { ServiceSpecJson } from "../specs/engine-types.ts";
import {
  findFinishObstacle,
  guardLeftBehind,
  handOverVolumes,
  leaveDockerSwarm,
} from "./finish.ts";
import { type Inventory, takeInventory } from "./inventory.ts";
import { type GroupRecord, journalPath, objectKey } from "./journal.ts";
import { createPlan } from "./plan/plan.ts";
import type { GroupPlan, Plan } from "./plan/types.ts";
import { copyContainerImage, copyServiceImage } from "./prepare/images.ts";
import { copyNetworks, copySwarmObjects } from "./prepare/objects.ts";
import { rehearse, resolveSpec } from "./prepare/specs.ts";
import { checkConnectivity, formSwarm, type SwarmPorts } from "./prepare/swarm.ts";
import type { Session } from "./session.ts";
import { isGoingBack, switchBack, switchGroup } from "./switch/switch.ts";

const currentPorts: SwarmPorts = { cluster: null, dataPath: null };

/** Returns the plan with all obstacles. After `prepare`, Shoal also rehearses the placement. */
export async function check(session: Session): Promise<Plan> {
  requireUnfinished(session);
  const { inventory, plan } = await readPlan(session);
  if (session.journal.stage === "new" || plan.obstacles.length > 0) return plan;
  for (const group of plan.groups.filter(({ obstacles }) => obstacles.length === 0)) {
    for (const service of group.services) {
      if (!hasCurrentObjects(session, inventory, service.shoalSpec)) continue;
      const obstacle = await rehearse(session, service, await resolveSpec(session, service, null));
      if (obstacle !== null) group.obstacles.push(obstacle);
    }
  }
  return plan;
}

/** Prepares every group that has no obstacle, and returns the plan with the remaining obstacles. */
export async function prepare(session: Session, ports: SwarmPorts): Promise<Plan> {
  requireUnfinished(session);
  const { inventory, plan } = await readPlan(session);
  refuseIfAny("cannot prepare the import", plan.obstacles);
  if (!session.hasSwarm && (ports.cluster ?? ports.dataPath) !== null) {
    throw failure(
      "invalid",
      "--listen-addr and --data-path-port need a dockerd that is in a swarm",
    );
  }
  await prepareSwarm(session, inventory, plan, ports);
  for (const group of plan.groups.filter(({ obstacles }) => obstacles.length === 0)) {
    await prepareGroup(session, group);
  }
  session.journal.stage = "prepared";
  await session.save();
  return plan;
}

/** Switches the groups that contain these names, or all groups if `names` is null. */
export async function switchGroups(
  session: Session,
  names: readonly string[] | null,
): Promise<void> {
  requireUnfinished(session);
  const { journal } = session;
  if (journal.stage === "new") {
    throw failure("failed-precondition", 'run "shoal import docker prepare" first');
  }
  const isSelected = (plan: GroupPlan) => names?.some((name) => hasName(plan, name)) ?? true;
  for (const record of journal.groups.filter(({ plan }) => isSelected(plan))) {
    if (isGoingBack(record)) await switchBack(session, record, false);
    else if (record.phase !== "switched") await switchGroup(session, record, true);
    else session.print(`Group ${record.plan.name} has already been switched`);
  }
  const { inventory, plan } = await readPlan(session);
  const known = [...plan.groups, ...journal.groups.map((record) => record.plan)];
  const selected = names === null ? plan.groups : selectGroups(known, names);
  const groups = plan.groups.filter((group) => selected.includes(group));
  // An unreachable node hides its containers, so it is reported even if nothing seems to remain.
  refuseIfAny("cannot switch", [
    ...plan.obstacles,
    ...groups.flatMap(({ obstacles }) => obstacles),
  ]);
  if (groups.length > 0) await prepareSwarm(session, inventory, plan, currentPorts);
  for (const group of groups) {
    const record = await prepareGroup(session, group);
    refuseIfAny(`cannot switch group ${group.name}`, group.obstacles);
    for (const note of group.notes) session.print(`Note: ${note}`);
    journal.groups.push(record);
    await session.save();
    await switchGroup(session, record, false);
  }
}

/** Returns the groups that contain these names to Docker, or all groups if `names` is null. */
export async function goBack(
  session: Session,
  names: readonly string[] | null,
  isForced: boolean,
): Promise<void> {
  requireUnfinished(session);
  const { groups } = session.journal;
  const begun = groups.map(({ plan }) => plan);
  const others = names?.filter((name) => !begun.some((plan) => hasName(plan, name))) ?? [];
  if (others.length > 0) {
    for (const { name } of selectGroups((await readPlan(session)).plan.groups, others)) {
      session.print(`Group ${name} is already in Docker`);
    }
  }
  const selected =
    names === null
      ? begun
      : selectGroups(
          begun,
          names.filter((name) => !others.includes(name)),
        );
  for (const record of groups.filter(({ plan }) => selected.includes(plan))) {
    await switchBack(session, record, isForced);
  }
}

export async function finish(session: Session): Promise<void> {
  const { journal } = session;
  if (journal.stage === "new") {
    throw failure("failed-precondition", "no import has been prepared on this node");
  }
  if (journal.stage === "prepared" || journal.stage === "moving-volumes") {
    const { inventory, plan } = await readPlan(session);
    refuseIfAny("cannot finish", plan.obstacles);
    const obstacles = [
      ...plan.groups.map(
        ({ name }) => `group ${name}: it is still in Docker; switch it, or use --exclude`,
      ),
      ...plan.finishObstacles,
    ];
    for (const record of journal.groups)
      obstacles.push(...[(await findFinishObstacle(session, record)) ?? []].flat());
    refuseIfAny("cannot finish", obstacles);
    await copySwarmObjects(session, inventory, plan);
    const imported = journal.groups.flatMap((record) => record.plan.services.map(({ id }) => id));
    const leftBehind = inventory.docker.services.filter(({ ID }) => !imported.includes(ID));
    await guardLeftBehind(
      session,
      leftBehind.map(({ ID }) => ID),
    );
    journal.leftBehind = leftBehind.map(({ Spec }) => Spec);
    journal.stage = "moving-volumes";
    await session.save();
    for (const record of journal.groups) await handOverVolumes(session, record);
    journal.stage = "leaving";
    await session.save();
  }
  if (journal.stage === "leaving") {
    await leaveDockerSwarm(session);
    journal.stage = "finished";
    await session.save();
  }
  for (const volume of journal.groups.flatMap(({ linkedVolumes }) => linkedVolumes ?? [])) {
    session.print(`Do not delete ${volume}; it is a mount or a link, so Shoal uses it in place`);
  }
  for (const { Name } of journal.leftBehind ?? []) {
    const path = journalPath(session.settings.stateDirectory);
    session.print(`Service ${Name} was not imported; its spec is in ${path}`);
  }
}

async function readPlan(session: Session): Promise<{ inventory: Inventory; plan: Plan }> {
  const inventory = await takeInventory(session);
  const { access, choices, secretFiles } = session.settings;
  const suppliedSecrets = Object.keys(secretFiles);
  const plan = createPlan({
    inventory,
    access,
    choices,
    suppliedSecrets,
    journal: session.journal,
  });
  return { inventory, plan };
}

async function prepareSwarm(session: Session, inventory: Inventory, plan: Plan, ports: SwarmPorts) {
  await formSwarm(session, inventory, ports);
  await checkConnectivity(session);
  await copySwarmObjects(session, inventory, plan);
}

/** Copies the group's images and networks, and adds failed rehearsals to its obstacles. */
async function prepareGroup(session: Session, group: GroupPlan): Promise<GroupRecord> {
  const specs: Record<string, ServiceSpecJson> = {};
  for (const service of group.services) {
    const spec = await resolveSpec(session, service, await copyServiceImage(session, service));
    specs[service.name] = spec;
    const obstacle = await rehearse(session, service, spec);
    if (obstacle !== null) group.obstacles.push(obstacle);
  }
  await copyNetworks(session, group.localNetworks);
  for (const container of group.containers) {
    container.request.Image = await copyContainerImage(session, container);
  }
  return { phase: "sharing-volumes", plan: group, specs };
}

/** Returns false if the spec needs an object that was created in Docker after `prepare`. */
function hasCurrentObjects({ journal }: Session, inventory: Inventory, spec: ServiceSpecJson) {
  const { Networks = [], ContainerSpec: container } = spec.TaskTemplate;
  const keys = [
    ...Networks.filter(({ Target }) =>
      inventory.docker.networks.some(({ Name }) => Name === Target),
    ).map(({ Target = "" }) => objectKey("network", Target)),
    ...(container?.Secrets ?? []).map(({ SecretName }) => objectKey("secret", SecretName)),
    ...(container?.Configs ?? []).map(({ ConfigName }) => objectKey("config", ConfigName)),
  ];
  return keys.every((key) => journal.objects[key] !== undefined);
}

function hasName(group: GroupPlan, name: string): boolean {
  return group.name === name || group.aliases.includes(name);
}

/** A group's own name takes precedence over the names of other groups' members. */
function selectGroups(
  groups: readonly GroupPlan[],
  names: readonly string[],
): readonly GroupPlan[] {
  return names.flatMap((name) => {
    const exact = groups.filter((group) => group.name === name);
    const matches = exact.length > 0 ? exact : groups.filter((group) => hasName(group, name));
    if (matches.length === 1) return matches;
    const reason =
      matches.length === 0
        ? `no group, stack, project, service or container is named ${name}`
        : `${name} is in the groups ${matches.map((group) => group.name).join(" and ")}`;
    throw failure("not-found", `${reason}; "shoal import docker check" lists the groups`);
  });
}

function requireUnfinished({ journal: { stage } }: Session): void {
  if (stage === "new" || stage === "prepared") return;
  const reason =
    stage === "finished"
      ? "the import has been finished, and there is no way back"
      : '"shoal import docker finish" has begun, and there is no way back; run it again';
  throw failure("failed-precondition", reason);
}

function refuseIfAny(summary: string, obstacles: readonly string[]): void {
  if (obstacles.length === 0) return;
  throw failure("failed-precondition", [`${summary}:`, ...obstacles].join("\n  "));
}
