/** The verbs that work on single services and their tasks. */
import { BrokenPromise } from "../promises.ts";
import { images } from "../stack-file.ts";
import { isJob, releaseOf, replicasOf, type SwarmState } from "../state.ts";
import { atRest, isDeployed, pickOne, settled, type Turn, type Verb, when } from "./verb.ts";

const listServers = ({ state, stack }: Turn) =>
  state.servicesOf(stack).filter((one) => !isJob(one));

const scale: Verb = {
  name: "scale",
  weight: (situation) => when(isDeployed(situation), 7),
  async run(turn) {
    const { operator, random, user } = turn;
    const { Name: name } = pickOne(turn, listServers(turn)).Spec;
    const replicas = random.pick([0, 1, 2, 2, 3, 4]);
    const tool = random.pick(["docker", "shoal"]);
    if ((await operator.must(user, `${tool} service scale -d ${name}=${replicas}`)) === null)
      return;
    await operator.expect(
      "exit-code",
      "a scaled service has another number of replicas",
      (state) => {
        const service = state.service(name);
        if (service === undefined || service.UpdateStatus?.State.startsWith("rollback"))
          return null;
        return replicasOf(service) === replicas ? null : state.describe(service);
      },
    );
  },
};

const update: Verb = {
  name: "update-service",
  weight: (situation) => when(isDeployed(situation), 4),
  async run(turn) {
    const { operator, random, user } = turn;
    const { Name: name } = pickOne(turn, listServers(turn)).Spec;
    const change = random.chance(500) ? "--force" : `--env-add RELEASE=${operator.nextRelease()}`;
    const line = random.chance(500)
      ? `docker service update -d --no-resolve-image ${change} ${name}`
      : `shoal service update -d --no-resolve-image ${change} ${name}`;
    await operator.must(user, line);
  },
};

const runJob: Verb = {
  name: "run-job",
  theme: "chores",
  weight: ({ state, book }) => when(state.servicesOf(book.team.stack).some(isJob), 5),
  async run(turn) {
    const { Spec } = pickOne(turn, turn.state.servicesOf(turn.stack).filter(isJob));
    await turn.operator.must(turn.user, `docker service update -d --force ${Spec.Name}`);
  },
};

const killTask: Verb = {
  name: "kill-task",
  theme: "faults",
  weight: (situation) => when(isDeployed(situation), 2),
  async run(turn) {
    const { operator, state } = turn;
    const tasks = listServers(turn).flatMap((service) => state.runningTasks(service));
    const placed = tasks.map((task) => state.place(task));
    const task = pickOne(
      turn,
      placed.filter(({ node }) => !operator.faults.has(node)),
    );
    operator.disturb();
    operator.note(`as root ${task.node} docker kill ${task.containerId}`);
    await operator.site.killTask(task);
  },
};

const enterTask: Verb = {
  name: "enter-task",
  theme: "chores",
  needsRealNodes: true,
  weight: (situation) => when(isDeployed(situation) && situation.operator.isSettled, 5),
  async run(turn) {
    const { operator, random, state, user } = turn;
    const service = pickOne(
      turn,
      listServers(turn).filter((one) => replicasOf(one) > 0),
    );
    const { Name: name, TaskTemplate: spec } = service.Spec;
    const { Slot: slot } = pickOne(turn, state.runningTasks(service));
    const outcome = await operator.must(user, `docker exec ${name}.${slot} env`);
    if (outcome !== null && !outcome.out.includes(`RELEASE=${releaseOf(spec)}\n`)) {
      throw new BrokenPromise("exit-code", "docker exec entered another task", outcome.out);
    }
    const line = random.pick([
      `docker service logs --tail 3 ${name}`,
      `shoal service logs --tail 3 ${name}`,
      `shoal logs ${name}.${slot}`,
      `docker top ${name}.${slot}`,
    ]);
    await operator.must(user, line);
  },
};

function countByNode(state: SwarmState, name: string): string {
  const service = state.service(name);
  const nodes =
    service === undefined ? [] : state.runningTasks(service).map((task) => state.hostnameOf(task));
  return nodes.sort().join(" ");
}

/** Creates a service without a stack, and compares its placement with that of the dry run. */
async function createAsPredicted(turn: Turn, name: string, flags: string): Promise<void> {
  const { operator } = turn;
  const rest = `--no-resolve-image --name ${name} ${flags} ${images.server} /server idle`;
  const dryRun = await operator.run("root", `shoal service create --dry-run ${rest}`);
  const rows = [...dryRun.out.matchAll(/^(\d+) +([^\s-]\S*)/gm)];
  const predicted = rows
    .flatMap(([, count, node]) => Array(Number(count)).fill(node))
    .sort()
    .join(" ");
  if ((await operator.must("root", `shoal service create --detach ${rest}`)) === null) return;
  const summary = "a service was not placed as its dry run predicted";
  const findDifference = (state: SwarmState) => {
    const placed = countByNode(state, name);
    // The dry run does not promise which of several equal nodes gets a task.
    const shape = (text: string) =>
      (text.match(/(\S+)( \1(?!\S))*/g) ?? [])
        .map((run) => run.split(" ").length)
        .sort()
        .join();
    return shape(placed) === shape(predicted)
      ? null
      : `predicted: ${predicted}\nplaced: ${placed}\n${dryRun.out}`;
  };
  await operator.expect("predictions", summary, findDifference, 30_000);
  await operator.site.sleep(1_500);
  await operator.expect("predictions", summary, findDifference);
}

const createServices: Verb = {
  name: "create-services",
  theme: "nodes",
  weight: (situation) => atRest(situation, 3),
  async run(first) {
    const turn = await settled(first);
    const { operator, random, stack, state } = turn;
    const labels = [
      "shoal.placement=binpack",
      "shoal.placement.sticky=true",
      "shoal.anti-affinity=batch",
      "shoal.devices=/dev/zero",
      "shoal.runtime=runc",
      ...(state.service(`${stack}_web`) === undefined ? [] : [`shoal.affinity=${stack}_web`]),
    ].filter(() => random.chance(250));
    const flags = [...labels, "shoal.priority=-10"].map((label) => `--label ${label}`);
    if (random.chance(250))
      flags.push("--mount source=scratch,target=/scratch,volume-label=shoal.volume=follow");
    if (random.chance(250)) flags.push(`--mount type=image,source=${images.job},target=/job`);
    // No node has a GPU, so the dry run must predict that no task is placed.
    if (random.chance(100)) flags.push("--label shoal.reserve-devices=gpu:1");
    const size = (replicasMax: number) =>
      `--reserve-cpu 1.2 --replicas ${random.between(1, replicasMax)}`;
    try {
      await createAsPredicted(turn, "batch", `${size(6)} ${flags.join(" ")}`);
      await createAsPredicted(turn, "urgent", `${size(4)} --label shoal.priority=-5`);
    } finally {
      await operator.must("root", "shoal service rm batch urgent", { unless: /not found/ });
    }
  },
};

const rebalance: Verb = {
  name: "rebalance",
  theme: "nodes",
  weight: (situation) => when(isDeployed(situation), atRest(situation, 2)),
  async run(first) {
    const { operator, state } = await settled(first);
    const dryRun = await operator.must("root", "shoal service rebalance --dry-run");
    if ((await operator.must("root", "shoal service rebalance")) === null) return;
    const after = await operator.look();
    const servers = state.services.filter((service) => !isJob(service));
    const running = new Set(servers.flatMap((one) => after.runningTasks(one).map(({ ID }) => ID)));
    const moved = servers
      .flatMap((one) => state.runningTasks(one))
      .filter(({ ID }) => !running.has(ID));
    // A slot that moves twice is listed twice.
    const predicted = new Set(dryRun?.out.match(/^\S+\.\d+\S* /gm));
    if (moved.length === predicted.size) return;
    const details = `${moved.length} tasks moved after:\n${dryRun?.out}`;
    throw new BrokenPromise("predictions", "rebalancing did not follow its dry run", details);
  },
};

export const serviceVerbs: readonly Verb[] = [
  scale,
  update,
  runJob,
  killTask,
  enterTask,
  createServices,
  rebalance,
];
