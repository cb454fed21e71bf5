/** The verbs that release the whole application with its schema, and renew its secret beside jobs. */
import { releaseAll } from "../edits.ts";
import { expectHealing } from "../judges/settle.ts";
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
    return spoil({ ...releaseAll(file, context), token });
  });
}

/** Returns false if the deployment was refused for an acceptable reason. */
export async function deployDraft(
  { operator, book, stack }: Turn,
  draft: Draft,
  flags: string,
): Promise<boolean> {
  const { file, input, release, user } = draft;
  const line = `shoal stack deploy --detach ${flags} --resolve-image never --message 'release ${release}' -c - ${stack}`;
  const unless = book.wasRemoved ? /network|secret|config/ : undefined;
  book.file = file;
  return (await operator.must(user, line, { input, unless })) !== null;
}

const release: Verb = {
  name: "release",
  theme: "releases",
  weight: (situation) => when(isDeployed(situation), 8),
  async run(first) {
    const turn =
      first.operator.faults.size === 0 && first.random.chance(400) ? await settled(first) : first;
    await deployDraft(turn, writeRelease(turn), "--prune");
  },
};

function isHeldBack({ state, book }: Situation): boolean {
  return state
    .servicesOf(book.team.stack)
    .some((one) => findFlaw(one) === "migration" || isHeld(one));
}

/** Kills a task of one of the stack's servers, and waits for its replacement. */
export async function loseTask(turn: Turn): Promise<void> {
  const { operator, stack } = turn;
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

const loseOldTask: Verb = {
  name: "lose-old-task",
  theme: "releases",
  weight(situation) {
    const { operator, state } = situation;
    const isWhole = state.nodes.every(({ Spec }) => Spec.Availability === "active");
    return when(isHeldBack(situation) && isWhole && operator.faults.size === 0, 12);
  },
  async run(turn) {
    await turn.operator.site.sleep(turn.random.between(0, 8_000));
    await loseTask(turn);
  },
};

const abortRelease: Verb = {
  name: "abort-release",
  theme: "releases",
  weight: ({ state, book }) => when(state.servicesOf(book.team.stack).some(findFlaw), 5),
  async run({ operator, stack, user }) {
    const unless =
      /did not run before|no (earlier|previous)|revision|already in use|already has the route|admin/;
    await operator.must(user, `shoal stack abort ${stack}`, { unless });
  },
};

const hasToken = ({ state, book }: Situation) =>
  state.service(`${book.team.stack}_web`) !== undefined;

/** The job is not in the stack file, and the operator forgets to remove it. */
const runFix: Verb = {
  name: "run-one-off-job",
  theme: "releases",
  weight: (situation) =>
    when(
      hasToken(situation) &&
        situation.state.service(`${situation.book.team.stack}_fix`) === undefined,
      3,
    ),
  async run({ operator, stack, user }) {
    const name = `${stack}_fix`;
    const flags = [
      `--detach --no-resolve-image --name ${name} --label com.docker.stack.namespace=${stack}`,
      `--mode replicated-job --restart-condition none --secret ${stack}_token --env NAME=${name}`,
      `--limit-memory ${memoryLimitBytes} --constraint node.role==worker`,
    ];
    await operator.must(user, `shoal service create ${flags.join(" ")} ${images.job} /server once`);
  },
};

const renewSecret: Verb = {
  name: "renew-secret",
  theme: "releases",
  weight(situation) {
    const hasJob = situation.state.service(`${situation.book.team.stack}_fix`) !== undefined;
    return when(hasToken(situation), hasJob ? 8 : 1.5);
  },
  async run(first) {
    const { operator, book, random, stack, user } = first;
    const turn = operator.faults.size === 0 && random.chance(600) ? await settled(first) : first;
    if (book.file === null || operator.site.isEarlierBuild || random.chance(500)) {
      const draft = writeDraft(turn, (file, { release }) => ({
        ...file,
        token: `token ${release}`,
      }));
      await deployDraft(turn, draft, random.chance(300) ? "--prune" : "--prune=false");
    } else {
      const input = `token ${operator.nextRelease()}`;
      book.file = { ...book.file, token: input };
      await operator.must(user, `shoal secret update ${stack}_token -`, { input });
    }
  },
};

export const releaseVerbs: readonly Verb[] = [
  release,
  loseOldTask,
  abortRelease,
  runFix,
  renewSecret,
];
