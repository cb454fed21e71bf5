/** The verbs that build and deploy Compose projects. */
import { stringify } from "yaml";
import type { BuildJson } from "../../src/features/stacks/cli/project-images.ts";
import type { PlanJson } from "../../src/features/stacks/model/stack-plan.ts";
import { readHistory } from "../judges/atomic.ts";
import { confirm, outputOf } from "../judges/commands.ts";
import { comparePlan } from "../judges/plans.ts";
import {
  checkOut,
  checkProject,
  deployProject,
  newVersion,
  nextEdit,
  recordOutcome,
} from "../judges/project-session.ts";
import { checkFailedBuild, checkNoTaskReplaced } from "../judges/projects.ts";
import { settle } from "../judges/settle.ts";
import { type Operator, type RunOptions, StepSkipped } from "../operator.ts";
import { type ProjectBook, projectServices, type Version } from "../project.ts";
import { BrokenPromise, recoveryMs } from "../promises.ts";
import { images } from "../stack-file.ts";
import { replicasOf, type SwarmState } from "../state.ts";
import { injectFault } from "./faults.ts";
import { atRest, pickOne, type Situation, settled, type Turn, type Verb, when } from "./verb.ts";

const common = { theme: "projects" } as const;

/** The steps of the admins' stack work on the admins' project, and all others on the deployer's. */
function projectOf({ operator, book }: Situation): ProjectBook {
  return book.team.user === "root" ? operator.projects.admin : operator.projects.deployer;
}

const whenStarted = (weight: number) => (situation: Situation) =>
  when(projectOf(situation).isStarted, atRest(situation, weight));

interface ProjectTurn extends Turn {
  readonly project: ProjectBook;
  readonly live: Version;
}

/** Returns the turn of the project's owner, on a swarm at rest that runs a known version. */
async function begin(first: Turn): Promise<ProjectTurn> {
  const { operator } = first;
  const project = projectOf(first);
  await settle(operator);
  if (project.live === null) await deployProject(operator, project, newVersion(operator));
  const turn = await settled(first);
  const { live, team } = project;
  if (live === null) throw new StepSkipped();
  return { ...turn, project, live, stack: team.stack, user: team.user };
}

const start: Verb = {
  name: "start-project",
  ...common,
  weight: (situation) => when(!projectOf(situation).isStarted, 4 * atRest(situation, 15)),
  async run(first) {
    const { operator } = await settled(first);
    await deployProject(operator, projectOf(first), newVersion(operator));
  },
};

/** This is the only verb that also deploys on a sick swarm. */
const edit: Verb = {
  name: "edit-project",
  ...common,
  weight: (situation) => when(projectOf(situation).isStarted, 5),
  async run(first) {
    const { operator, random } = first;
    const project = projectOf(first);
    // A drained node or a moving volume may keep the deployment waiting.
    if (!operator.isDisturbed) await settle(operator);
    const next = newVersion(operator);
    const change = random.pick([{ source: next.source }, { files: next.files }, next]);
    await deployProject(operator, project, { ...(project.live ?? next), ...change });
  },
};

const redeploy: Verb = {
  name: "deploy-unchanged-project",
  ...common,
  weight: whenStarted(3),
  async run(first) {
    const { operator, project, live, stack, user, state } = await begin(first);
    const options = await checkOut(operator, project, live);
    const node = first.random.pick(operator.site.managers);
    const outcome = await operator.must(user, "shoal stack deploy", { ...options, node });
    checkNoTaskReplaced(stack, state, await operator.look());
    await recordOutcome(operator, project, outcome && live);
  },
};

async function plan({ operator, user }: ProjectTurn, flags: string, options: RunOptions) {
  const line = `shoal stack plan --format json ${flags}`.trim();
  const { out, err } = await operator.run(user, line, options);
  if (!out.startsWith("{"))
    throw new BrokenPromise("valid-commands", "a project cannot be planned", out + err);
  const result = JSON.parse(out) as PlanJson & { readonly Builds: readonly BuildJson[] };
  return { ...result, builds: result.Builds.map(({ Status }) => Status).join() };
}

const deployAsPlanned: Verb = {
  name: "deploy-project-as-planned",
  ...common,
  weight: whenStarted(2),
  async run(first) {
    const turn = await begin(first);
    const { operator, project, stack, state } = turn;
    const version = newVersion(operator);
    const options = await checkOut(operator, project, version);
    const listed = await plan(turn, "--no-build", options);
    const built = await plan(turn, "", options);
    const found = await plan(turn, "--no-build", options);
    const builds = [listed, built, found].map((one) => one.builds).join(" ");
    confirm(builds === "needed built unchanged", "plans report the wrong builds", builds);
    confirm(listed.Token === "", "a plan has a token although its image is not built");
    const now = await operator.look();
    checkNoTaskReplaced(stack, state, now);
    const { Token } = turn.random.pick([built, found]);
    if ((await deployProject(operator, project, version, `--if-unchanged ${Token}`)) === null)
      return;
    comparePlan(built, stack, now, await settle(operator));
  },
};

const failBuild: Verb = {
  name: "fail-project-build",
  ...common,
  weight: whenStarted(2),
  async run(first) {
    const { operator, project, stack, user } = await begin(first);
    const snapshot = async () => ({
      state: await operator.look(),
      revision: (await readHistory(operator, stack))?.at(-1)?.Revision,
    });
    const options = await checkOut(operator, project, { ...newVersion(operator), flaw: "build" });
    const before = await snapshot();
    const { code, out, err } = await operator.run(user, "shoal stack deploy", options);
    checkFailedBuild(stack, before, await snapshot());
    confirm(code !== 0, "a deployment succeeded although its build failed", out + err);
    if (!/exit code: 1|non-zero code: 1/.test(err))
      throw new BrokenPromise("valid-commands", "a failed build does not name its cause", err);
    await checkProject(operator, project);
  },
};

const crash: Verb = {
  name: "deploy-crashing-project",
  ...common,
  weight: whenStarted(2),
  async run(first) {
    const { operator, project, live, random, stack, user } = await begin(first);
    const version = { ...newVersion(operator), flaw: random.pick(projectServices) };
    const options = await checkOut(operator, project, version);
    const noteFlaw = () =>
      operator.alerts.noteFlaw(`${stack}_${version.flaw}`, operator.site.now());
    noteFlaw();
    project.live = null;
    const { code, out, err } = await operator.run(user, "shoal stack deploy", options);
    noteFlaw();
    confirm(code !== 0, "the deployment of a version that crashes succeeded", out + err);
    if (!/the stack has returned/.test(err))
      throw new BrokenPromise("atomic", "a project does not return after a crash", out + err);
    await recordOutcome(operator, project, live);
  },
};

/** Returns to a revision with another version, if the history has one. */
async function rollBack(turn: ProjectTurn): Promise<void> {
  const { operator, project, random, stack, user } = turn;
  const history = (await readHistory(operator, stack)) ?? [];
  const targets = history.filter(({ Revision }) => {
    const version = project.revisions.get(Revision);
    return version !== undefined && version !== project.live;
  });
  const { Revision: target } = pickOne(turn, targets);
  const isDefault = target === history.at(-2)?.Revision && random.chance(500);
  const line = `shoal stack rollback --wait --timeout 80s ${isDefault ? "" : `--to ${target} `}${stack}`;
  project.live = null;
  const { code, out, err } = await operator.run(user, line, { timeoutMs: recoveryMs });
  if (code !== 0) throw new BrokenPromise("revisions", "a project is not rolled back", out + err);
  const restored = Number(/restores revision (\d+)/.exec(out)?.[1]);
  confirm(isDefault || restored === target, "a rollback restored another revision", out);
  await recordOutcome(operator, project, project.revisions.get(restored) ?? null);
}

/** Waits for the new number of tasks, also while a node is off. */
async function scale({ operator, project, random, stack, state, user }: ProjectTurn) {
  const name = `${stack}_web`;
  const web = state.service(name);
  const replicas = random.pick([1, 2, 3].filter((count) => count !== (web && replicasOf(web))));
  await outputOf(operator, user, `shoal service scale --detach ${name}=${replicas}`);
  const findShortage = (now: SwarmState) => {
    const current = now.service(name);
    if (current === undefined || replicasOf(current) !== replicas) return `${name} is not scaled`;
    return now.findDeviation(current) === null ? null : now.describe(current);
  };
  await operator.expect("revisions", "a project does not get its tasks", findShortage, recoveryMs);
  await checkProject(operator, project);
}

/** Builds a new version on a node that does not have the project's data, and returns that node. */
async function buildElsewhere(turn: ProjectTurn): Promise<string> {
  const { operator, project, stack, state, user } = turn;
  const holder = state.volume(`${stack}_shared`)?.Node;
  const allowed = user === "root" ? operator.nodes : operator.site.workers;
  const node = pickOne(
    turn,
    allowed.filter((name) => name !== holder),
  );
  const constraint = `node.hostname==${node}`;
  await outputOf(operator, "root", `shoal swarm update --build-constraint-add ${constraint}`);
  const outcome = await deployProject(operator, project, newVersion(operator)).finally(() =>
    operator.must("root", `shoal swarm update --build-constraint-rm ${constraint}`),
  );
  if (outcome === null) throw new StepSkipped();
  const builders = [...outcome.err.matchAll(/^Building \S+ on node (\S+)/gm)].map(([, one]) => one);
  confirm(builders.join() === node, "a build ignored the build constraints", outcome.err);
  return node;
}

const loseBuilder: Verb = {
  name: "lose-building-node",
  ...common,
  weight: whenStarted(1.5),
  async run(first) {
    const turn = await begin(first);
    const { operator, project, stack } = turn;
    const node = await buildElsewhere(turn);
    const holder = (await settle(operator)).volume(`${stack}_shared`)?.Node;
    if (holder === node) return;
    await injectFault(operator, node, "kill");
    const findDelay = (now: SwarmState) =>
      now.node(node)?.Status.State === "down" ? null : `${node} is not down`;
    await operator.expect("recovery", "a node that is off stays ready", findDelay, recoveryMs);
    await scale(turn);
    await rollBack(turn);
    await checkProject(operator, project);
  },
};

/** The tag is a manager's own, because the nodes have no registry. */
const followTag: Verb = {
  name: "follow-tag",
  ...common,
  weight: (situation) => atRest(situation, 0.7),
  async run(first) {
    const { operator } = await settled(first);
    const { site } = operator;
    const stack = `feed${operator.nextRelease()}`;
    const image = `localhost:9/feed:${nextEdit(operator)}`;
    const onManager = { node: site.managers[0] ?? "" };
    const moveTag = async (source: string) => {
      await site.loadImages([source]);
      await outputOf(operator, "root", `shoal tag ${source} ${image}`, onManager);
    };
    const app = { image, command: ["/server", "web"], pull_policy: "every_10s" };
    const file = stringify({ services: { app } });
    const directory = await site.provideFolder(stack, { "compose.yaml": file });
    await moveTag(images.server);
    try {
      await outputOf(operator, "root", "shoal stack deploy", { directory });
      await moveTag(images.job);
      const findOldTask = (state: SwarmState) => findOtherImage(operator, state, stack, images.job);
      await operator.expect("exit-code", "a tag is not followed", findOldTask, 60_000);
    } finally {
      await operator.must("root", `shoal stack rm ${stack}`, { unless: /in use|Nothing found/ });
      await operator.run("root", `shoal rmi ${image}`, onManager);
    }
  },
};

/** Each image of the soak has its first name in a label, which its containers inherit. */
async function findOtherImage({ site }: Operator, state: SwarmState, stack: string, image: string) {
  const [service] = state.servicesOf(stack);
  if (service === undefined) return `${stack} has no service`;
  const [task] = state.runningTasks(service);
  if (task === undefined || state.findDeviation(service) !== null) return state.describe(service);
  const { node, containerId } = state.place(task);
  const container = await site
    .get<{ Config: { Labels: Record<string, string> } }>(node, `/containers/${containerId}/json`)
    .catch(() => null);
  return container?.Config.Labels["name"] === image ? null : state.describe(service);
}

export const projectVerbs: readonly Verb[] = [
  start,
  edit,
  redeploy,
  deployAsPlanned,
  failBuild,
  crash,
  {
    name: "roll-back-project",
    ...common,
    weight: (situation) =>
      when(new Set(projectOf(situation).revisions.values()).size > 1, whenStarted(3)(situation)),
    run: async (turn) => await rollBack(await begin(turn)),
  },
  {
    name: "scale-project",
    ...common,
    weight: whenStarted(2),
    run: async (turn) => await scale(await begin(turn)),
  },
  {
    name: "constrain-builds",
    ...common,
    weight: whenStarted(1),
    run: async (turn) => void (await buildElsewhere(await begin(turn))),
  },
  loseBuilder,
  followTag,
];

/** Judges the projects for the last time, and removes them with their data. */
export async function removeProjects(operator: Operator): Promise<void> {
  for (const project of operator.startedProjects) {
    await settle(operator);
    const { stack, user } = project.team;
    project.isStarted = false;
    await operator.must(user, `shoal stack rm ${stack}`, { unless: /in use/ });
    const remove = async ({ volumes }: SwarmState) => {
      const names = volumes.map(({ Name }) => Name).filter((name) => name.startsWith(`${stack}_`));
      if (names.length === 0) return null;
      const { err } = await operator.run("root", `shoal volume rm --force ${names.join(" ")}`);
      return `${names.join(" ")}: ${err}`;
    };
    await operator.expect("leftovers", "a project's volume cannot be removed", remove, 60_000);
  }
}
