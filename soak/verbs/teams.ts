/** The verbs for users, quotas and network policy, and the slips that reach into another stack. */
import { confirm, outputOf } from "../judges/commands.ts";
import { BrokenPromise } from "../promises.ts";
import { images, memoryLimitBytes, teams, volumeOf } from "../stack-file.ts";
import { hasEnded, replicasOf, type Service, stackOf } from "../state.ts";
import { atRest, isDeployed, pickOne, type Situation, settled, type Verb, when } from "./verb.ts";

const hasDeployer = ({ book }: Situation) => book.team.user !== "root";
const listOtherTeams = ({ book }: Situation) => teams.filter((team) => team !== book.team);

const setQuota: Verb = {
  name: "set-quota",
  theme: "teams",
  weight: (situation) =>
    when(hasDeployer(situation) && isDeployed(situation) && !situation.operator.isDisturbed, 4),
  async run({ operator, book, random, stack, state }) {
    if (book.tasksMax !== null && random.chance(400)) {
      if ((await operator.must("root", `shoal quota rm ${stack}`)) !== null) book.tasksMax = null;
      return;
    }
    const used = state.servicesOf(stack).reduce((sum, service) => sum + replicasOf(service), 0);
    const tasksMax = Math.max(1, used + random.between(-1, 3));
    const limit = random.chance(500)
      ? `--tasks ${tasksMax} --memory unlimited`
      : `--tasks unlimited --memory ${tasksMax * memoryLimitBytes}`;
    if ((await operator.must("root", `shoal quota set ${limit} ${stack}`)) !== null)
      book.tasksMax = tasksMax;
  },
};

/** The stacks exist only during the step, so that the other verbs need not know of the quota. */
const shareQuota: Verb = {
  name: "share-quota",
  theme: "teams",
  weight: (situation) => when(!situation.operator.site.isEarlierBuild, atRest(situation, 2)),
  async run(first) {
    const { operator, random } = await settled(first);
    const prefix = `spare${operator.nextRelease()}-`;
    const tasksMax = random.between(2, 4);
    await outputOf(operator, "root", `shoal quota set --tasks ${tasksMax} '${prefix}*'`);
    const names: string[] = [];
    let used = 0;
    try {
      for (const stack of [1, 2, 3].map((number) => `${prefix}${number}`)) {
        const replicas = random.between(1, 2);
        const flags = `--detach --no-resolve-image --name ${stack}_web --replicas ${replicas} --label com.docker.stack.namespace=${stack}`;
        const line = `shoal service create ${flags} ${images.server} /server idle`;
        const fits = used + replicas <= tasksMax;
        if (fits) await outputOf(operator, "root", line);
        else if ((await operator.run("root", line)).code !== 0) continue;
        names.push(`${stack}_web`);
        used += replicas;
        if (!fits) throw new BrokenPromise("quotas", "stacks exceeded the quota of their pattern");
      }
      const listed = await outputOf(
        operator,
        "root",
        "shoal quota ls --format {{.Stack}}={{.Tasks}}",
      );
      const isListed = listed.includes(`${prefix}*=${used}/${tasksMax}`);
      confirm(isListed, "quota ls has another sum than the stacks of a pattern", listed);
    } finally {
      for (const name of names) await operator.must("root", `shoal service rm ${name}`);
      await operator.must("root", `shoal quota rm '${prefix}*'`);
    }
  },
};

const reachIntoStack: Verb = {
  name: "use-other-stack",
  theme: "teams",
  weight: (situation) => when(hasDeployer(situation), 4),
  async run(turn) {
    const { operator, book, random, state } = turn;
    const { stack } = random.pick(listOtherTeams(turn));
    const { ID: id = "unknown" } = state.service(`${stack}_web`) ?? {};
    const line = random.pick([
      `docker service scale -d ${stack}_web=0`,
      `docker service inspect ${id}`,
      `docker service rm ${id}`,
      `shoal service explain ${stack}_web`,
      `shoal stack export ${stack}`,
      `shoal stack rollback --detach ${stack}`,
      `shoal volume inspect ${volumeOf(stack)}`,
      `shoal volume rm --force ${volumeOf(stack)}`,
      `shoal volume restore ${volumeOf(stack)}`,
      `shoal quota set --tasks 100 ${book.team.stack}`,
      `shoal user update --stack-add ${stack} ${book.team.user}`,
      `docker node update --availability drain ${random.pick(operator.nodes)}`,
    ]);
    const { code, out } = await operator.run(book.team.user, line);
    if (code === 0)
      throw new BrokenPromise(
        "isolation",
        "a deployer's command on another stack succeeded",
        `${line}\n${out}`,
      );
  },
};

const mountOtherVolume: Verb = {
  name: "mount-other-volume",
  theme: "teams",
  weight: (situation) => {
    const { state } = situation;
    const exists = listOtherTeams(situation).some(({ stack }) => state.volume(volumeOf(stack)));
    return when(hasDeployer(situation) && exists && !situation.operator.isDisturbed, 8);
  },
  async run(turn) {
    const { operator, book, stack, state } = turn;
    const volumes = listOtherTeams(turn).flatMap(
      (team) => state.volume(volumeOf(team.stack)) ?? [],
    );
    const { Name: volume } = pickOne(turn, volumes);
    const name = `${stack}_reader`;
    const flags = [
      `--detach --no-resolve-image --name ${name} --label com.docker.stack.namespace=${stack}`,
      `--limit-memory ${memoryLimitBytes} --restart-condition none`,
      `--mount source=${volume},target=/data,readonly`,
    ];
    const line = `docker service create ${flags.join(" ")} ${images.server} /server idle`;
    if ((await operator.run(book.team.user, line)).code !== 0) return;
    const hasTask = (
      now: typeof state,
      isWanted: (task: (typeof state.tasks)[number]) => boolean,
    ) => now.tasks.some((task) => task.ServiceID === now.service(name)?.ID && isWanted(task));
    const isRunning = ({ Status }: (typeof state.tasks)[number]) => Status.State === "running";
    const now = await operator.waitFor(
      (at) => hasTask(at, (task) => isRunning(task) || hasEnded(task)),
      8_000,
    );
    await operator.run("root", `docker service rm ${name}`);
    if (now === null || !hasTask(now, isRunning)) return;
    throw new BrokenPromise(
      "isolation",
      "a deployer's task mounts the volume of another stack",
      volume,
    );
  },
};

const renewCertificate: Verb = {
  name: "revoke-and-renew",
  theme: "teams",
  weight: (situation) => when(hasDeployer(situation) && !situation.operator.isDisturbed, 1.5),
  async run({ operator, book: { team } }) {
    if ((await operator.must("root", `shoal user revoke ${team.user}`)) === null) return;
    const { code } = await operator.run(team.user, "shoal whoami");
    if (code === 0) throw new BrokenPromise("exit-code", "a revoked certificate still works");
    operator.note(`# ${team.user} gets a new certificate from "shoal user context".`);
    if (await operator.site.signIn(team.user, operator.manager())) return;
    throw new BrokenPromise("valid-commands", "a user gets no new certificate");
  },
};

/** Restates docs/reference/networks.md for a connection to port 80 on the shared network. */
function isAllowed(source: Service, target: Service, separatesStacks: boolean): boolean {
  const clients = target.Spec.Labels?.["shoal.allow-from"]?.split(",");
  if (clients === undefined) return !separatesStacks;
  return clients.some((entry) => {
    const [client, port = "80"] = entry.split(":");
    return port === "80" && (client === source.Spec.Name || client === `${stackOf(source)}_*`);
  });
}

const listSharers = ({ state }: Situation) =>
  state.services.filter((service) =>
    state.runningTasks(service).some((task) => state.place(task).address !== ""),
  );

const connect: Verb = {
  name: "connect-between-stacks",
  theme: "teams",
  weight: (situation) =>
    when(situation.operator.isSettled && listSharers(situation).length > 1, 20),
  async run(turn) {
    const { operator, state } = turn;
    const source = pickOne(turn, listSharers(turn));
    const target = pickOne(
      turn,
      listSharers(turn).filter((other) => other !== source),
    );
    const line = `shoal network reach ${source.Spec.Name} ${target.Spec.Name}:80`;
    const { code, out } = await operator.run("root", line);
    const placeOne = (service: Service) => state.place(pickOne(turn, state.runningTasks(service)));
    const connects = await operator.site.connects(placeOne(source), placeOne(target));
    if (connects !== (code === 0)) {
      throw new BrokenPromise(
        "predictions",
        "a connection differs from the verdict of network reach",
        out,
      );
    }
    const network = await operator.site.get<{ Labels: Record<string, string> }>(
      operator.manager(),
      "/networks/proxy",
    );
    if (connects === isAllowed(source, target, network.Labels["shoal.policy"] === "stack")) return;
    throw new BrokenPromise("isolation", "a connection differs from the network policy", out);
  },
};

export const teamVerbs: readonly Verb[] = [
  setQuota,
  shareQuota,
  reachIntoStack,
  mountOtherVolume,
  renewCertificate,
  connect,
];
