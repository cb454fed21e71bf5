/** The verbs that look at the swarm, free disk space and rotate credentials. */
import { BrokenPromise } from "../promises.ts";
import { images } from "../stack-file.ts";
import { atRest, isDeployed, settled, type Verb, when } from "./verb.ts";

const look: Verb = {
  name: "look",
  weight: (situation) => when(isDeployed(situation), 5),
  async run({ operator, random, stack, state, user }) {
    const { Name: service } = random.pick(state.servicesOf(stack)).Spec;
    const node = random.pick(operator.healthyNodes);
    const forEveryone = [
      "shoal whoami",
      "shoal service ls",
      `shoal service ps --no-trunc ${service}`,
      `shoal service inspect ${service}`,
      `shoal service explain --verbose ${service}`,
      "shoal stack ls",
      `shoal stack ps ${stack}`,
      "shoal volume ls",
      "shoal network ls",
      "shoal quota ls",
      "shoal node ls",
      `shoal node ps ${node}`,
      `shoal node inspect ${node}`,
      `shoal network inspect ${stack}_default`,
      `shoal inspect ${service}`,
    ];
    await operator.must(user, random.pick(forEveryone), {
      unless: /network \S+ not found|nothing found/i,
    });
  },
};

const inspectHosts: Verb = {
  name: "inspect-hosts",
  theme: "chores",
  needsRealNodes: true,
  weight: () => 4,
  async run({ operator, random, user }) {
    const forEveryone = [
      "docker info",
      "docker ps",
      "docker volume ls",
      "docker secret ls",
      "shoal info",
      "shoal ps",
      "shoal secret ls",
      "shoal version",
      "shoal events --since 5m --until 0s",
    ];
    const forAdmins = [
      "shoal audit --since 5m",
      "shoal user ls",
      "shoal user inspect ana",
      "shoal node df",
      "shoal image ls",
      "shoal images",
      "shoal registry ls",
      "shoal top",
      "docker system df",
    ];
    if (random.chance(500)) await operator.must(user, random.pick(forEveryone));
    else await operator.must("root", random.pick(forAdmins));
  },
};

const doctor: Verb = {
  name: "network-doctor",
  theme: "chores",
  needsRealNodes: true,
  weight: (situation) => when(isDeployed(situation) && situation.operator.isSettled, 3),
  run: async ({ operator, stack }) =>
    void (await operator.must("root", `shoal network doctor ${stack}_default`)),
};

const pruneNode: Verb = {
  name: "prune-node",
  theme: "images",
  weight: (situation) => when(isDeployed(situation) && !situation.operator.isDisturbed, 5),
  async run({ operator, random }) {
    const kind = random.pick([
      "system prune --all",
      "system prune --all --volumes",
      "image prune --all",
      ...(operator.site.isSimulated ? [] : ["container prune"]),
    ]);
    // A prune on a manager removes the swarm's unused networks, as in Docker.
    const filter = kind.startsWith("system") ? " --filter label!=keep" : "";
    const node = random.pick([operator.site.managers[0] ?? "", ...operator.healthyNodes]);
    await operator.must("root", `docker ${kind} --force${filter}`, { node });
    // A prune may remove an image that no service names, so the teams load it again.
    const { services } = await operator.look();
    const named = services.map(({ Spec }) => Spec.TaskTemplate.ContainerSpec.Image);
    const unnamed = [images.server, images.job].filter(
      (image) => !named.some((name) => name.startsWith(image)),
    );
    await operator.site.loadImages(unnamed);
  },
};

const pruneSwarm: Verb = {
  name: "prune-swarm",
  theme: "images",
  weight: (situation) => when(isDeployed(situation), atRest(situation, 2)),
  async run(first) {
    const { operator } = await settled(first);
    const listRemovals = async (flag: string) => {
      const outcome = await operator.must(
        "root",
        `shoal system prune --all-nodes --format json ${flag}`,
      );
      const nodes = JSON.parse(outcome?.out ?? "[]") as {
        Hostname: string;
        Removed?: { Kind: string; Name: string }[];
      }[];
      const names = nodes.flatMap(({ Hostname, Removed = [] }) =>
        Removed.map(({ Kind, Name }) => `${Hostname} ${Kind} ${Name}`),
      );
      // A scheduled job may end, and so add a log, at any time.
      return names
        .filter((name) => !name.includes("_nightly"))
        .sort()
        .join("\n");
    };
    const [predicted, removed] = [await listRemovals("--dry-run"), await listRemovals("--force")];
    if (predicted === removed) return;
    throw new BrokenPromise(
      "predictions",
      "a prune did not follow its dry run",
      `predicted:\n${predicted}\nremoved:\n${removed}`,
    );
  },
};

const rotate: Verb = {
  name: "rotate-credentials",
  theme: "chores",
  needsRealNodes: true,
  weight: () => 2,
  async run({ operator, random }) {
    const line = random.pick([
      "shoal swarm join-token --rotate worker",
      "shoal swarm ca --rotate --detach",
      `shoal swarm update --task-history-limit ${random.between(1, 5)}`,
    ]);
    await operator.must("root", line);
  },
};

export const choreVerbs: readonly Verb[] = [
  look,
  inspectHosts,
  doctor,
  pruneNode,
  pruneSwarm,
  rotate,
];
