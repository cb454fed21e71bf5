/** The verbs that release the whole application with its schema, and renew its secret beside jobs. */
import { releaseAll } from "../edits.ts";
import { expectHealing, settle } from "../judges/settle.ts";
import { images, memoryLimitBytes, type StackFile } from "../stack-file.ts";
import { findFlaw, isHeld, releaseOf } from "../state.ts";
import { type Draft, writeDraft } from "./deployments.ts";
import {
  isDeployed,
  pickOne,
  type Situation,
  settled,
  type Turn,
  type Verb,
  when,
} from "./verb.ts";

const kinds = ["good", "good", "migration", "migration", "crash", "errors"] as const;

/** Writes a new version of all parts, which is good or has one flaw. */
export function writeRelease(turn: Turn): Draft {
  const { random } = turn;
  const kind = random.pick(kinds);
  const spoil = (file: StackFile): StackFile => {
    if (kind === "good") return file;
    if (kind === "migration")
      return { ...file, migration: file.migration && { ...file.migration, isBroken: true } };
    const name = file.api !== null && random.chance(500) ? "api" : "web";
    return { ...file, [name]: { ...file[name], flaw: kind } };
  };
  return writeDraft(turn, (file, context) => {
    const token = random.chance(150) ? `token ${context.release}` : file.token;
    const isUpgraded = file.database !== null && random.chance(300);
    const database = isUpgraded ? { ...file.database, release: context.release } : file.database;
    return spoil({ ...releaseAll(file, context), token, database });
  });
}

/** An abort can bring back a service that the file has renamed, and the leader's return takes a revision. */
export const atomicExcuses = "atomic deployment removes service|another deployment of stack";

/** Returns false if the deployment was refused for an acceptable reason. */
export async function deployDraft(
  { operator, book, stack }: Turn,
  draft: Draft,
  flags: string,
): Promise<boolean> {
  const { file, input, release, user } = draft;
  const line = `shoal stack deploy --detach ${flags} --resolve-image never --message 'release ${release}' -c - ${stack}`;
  const excuses = [
    atomicExcuses,
    // Without --prune, a renamed service that an abort has brought back keeps its port.
    ...(flags.includes("--prune=false") ? [`already in use by service '${stack}_`] : []),
    ...(book.wasRemoved ? ["network|secret|config"] : []),
    ...(operator.isSettled ? [] : ["cannot back up volume \\S+ before the deployment"]),
  ];
  const unless = RegExp(excuses.join("|"));
  book.file = file;
  return (await operator.must(user, line, { input, unless })) !== null;
}

/** Waits for the swarm to settle in about half of the turns, unless a fault lasts. */
export async function maybeSettled(turn: Turn): Promise<Turn> {
  return turn.operator.faults.size === 0 && turn.random.chance(500) ? await settled(turn) : turn;
}

/** Returns true if a lost task has a node to return to. */
function canHeal({ operator, state }: Situation): boolean {
  return (
    operator.faults.size === 0 && state.nodes.every(({ Spec }) => Spec.Availability === "active")
  );
}

/** Kills a task of one of the stack's servers, and waits for its replacement. */
export async function loseTask(turn: Turn): Promise<void> {
  const { operator, random, stack } = turn;
  await operator.site.sleep(random.between(0, 8_000));
  const state = await operator.look();
  const tasks = ["web", "api"]
    .flatMap((name) => state.service(`${stack}_${name}`) ?? [])
    .flatMap((service) => {
      const running = state.runningTasks(service);
      const old = running.filter(
        ({ Spec }) => releaseOf(Spec) !== releaseOf(service.Spec.TaskTemplate),
      );
      return old.length > 0 ? old : running;
    });
  const task = state.place(pickOne(turn, tasks));
  operator.disturb();
  operator.note(`as root ${task.node} docker kill ${task.containerId}`);
  await operator.site.killTask(task);
  await expectHealing(operator, stack, task.id);
}

const release: Verb = {
  name: "release",
  theme: "releases",
  weight: (situation) => when(isDeployed(situation), 8),
  async run(first) {
    const turn = await maybeSettled(first);
    const draft = writeRelease(turn);
    if (!(await deployDraft(turn, draft, "--prune"))) return;
    if (draft.file.migration?.isBroken && canHeal(turn) && turn.random.chance(700))
      await loseTask(turn);
  },
};

const loseOldTask: Verb = {
  name: "lose-old-task",
  theme: "releases",
  weight(situation) {
    const services = situation.state.servicesOf(situation.book.team.stack);
    const isHeldBack = services.some((one) => findFlaw(one) === "migration" || isHeld(one));
    return when(isHeldBack && canHeal(situation), 10);
  },
  run: loseTask,
};

const abortRelease: Verb = {
  name: "abort-release",
  theme: "releases",
  weight: ({ state, book }) => when(state.servicesOf(book.team.stack).some(findFlaw), 5),
  async run({ operator, stack, user }) {
    const unless = /no (earlier|previous)|revision|already in use|already has the route|admin/;
    await operator.must(user, `shoal stack abort ${stack}`, { unless });
  },
};

const hasService = ({ state, book }: Situation, name: string) =>
  state.service(`${book.team.stack}_${name}`) !== undefined;

async function renewSecret(turn: Turn): Promise<void> {
  const { operator, book, random, stack, user } = turn;
  if (book.file === null || random.chance(500) || operator.site.isEarlierBuild) {
    const draft = writeDraft(turn, (file, { release }) => ({ ...file, token: `token ${release}` }));
    await deployDraft(turn, draft, `--prune=${random.chance(300)}`);
  } else {
    const input = `token ${operator.nextRelease()}`;
    book.file = { ...book.file, token: input };
    await operator.must(user, `shoal secret update ${stack}_token -`, { input });
  }
  if (operator.faults.size === 0 && random.chance(300)) await settle(operator);
}

/** The job is not in the stack file, and the operator forgets to remove it. */
const runOneOffJob: Verb = {
  name: "run-one-off-job",
  theme: "releases",
  weight: (situation) => when(hasService(situation, "web") && !hasService(situation, "fix"), 4),
  async run(turn) {
    const { operator, random, stack, user } = turn;
    const name = `${stack}_fix`;
    const flags = [
      `--detach --no-resolve-image --name ${name} --label com.docker.stack.namespace=${stack}`,
      `--mode replicated-job --restart-condition none --secret ${stack}_token --env NAME=${name}`,
      `--limit-memory ${memoryLimitBytes} --constraint node.role==worker`,
    ];
    await operator.must(user, `shoal service create ${flags.join(" ")} ${images.job} /server once`);
    if (operator.faults.size === 0 && random.chance(700)) await renewSecret(await settled(turn));
  },
};

export const releaseVerbs: readonly Verb[] = [
  release,
  loseOldTask,
  abortRelease,
  runOneOffJob,
  {
    name: "renew-secret",
    theme: "releases",
    weight: (situation) =>
      when(hasService(situation, "web"), hasService(situation, "fix") ? 6 : 1.5),
    run: async (turn) => renewSecret(await maybeSettled(turn)),
  },
];
