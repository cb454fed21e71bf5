/** The verbs that control updates and roll them back. */
import { readHistory } from "../judges/atomic.ts";
import { comparePlan } from "../judges/plans.ts";
import { settle } from "../judges/settle.ts";
import { BrokenPromise } from "../promises.ts";
import {
  findFlaw,
  hasOpenUpdate,
  isHeld,
  isJob,
  nameRelease,
  releaseOf,
  type Service,
  type SwarmState,
} from "../state.ts";
import { expectServing, parsePlan } from "./deployments.ts";
import { isDeployed, pickOne, type Situation, type Turn, type Verb, when } from "./verb.ts";

const listServers = ({ state, book }: Situation) =>
  state.servicesOf(book.team.stack).filter((service) => !isJob(service));
const hasCanaries = (service: Service) =>
  service.UpdateStatus?.State === "updating" && /canar/.test(service.UpdateStatus.Message);
/** What a rollback may refuse: there is nothing to go back to, or an admin's rights are needed. */
const rollbackExcuses =
  /no (earlier|previous)|revision|previous spec|did not converge|stack \S+ failed|already in use|already has the route|admin/;

/** Gives the canaries a few seconds to start. */
async function awaitHold(turn: Turn): Promise<Turn> {
  const state = await turn.operator.waitFor(
    (now) => now.servicesOf(turn.stack).some(isHeld),
    6_000,
  );
  return { ...turn, state: state ?? (await turn.operator.look()) };
}

const promote: Verb = {
  name: "promote",
  theme: "rollouts",
  weight: (situation) => when(listServers(situation).some(hasCanaries), 25),
  async run(turn) {
    const { operator, random, stack, user } = turn;
    const { Spec } = pickOne(turn, listServers(await awaitHold(turn)).filter(isHeld));
    const line = random.chance(400)
      ? `shoal stack promote ${stack}`
      : `shoal service promote ${Spec.Name}`;
    // A stack is not promoted while the update of another of its services has failed.
    const unless = /canar|a part of it has not succeeded/;
    if ((await operator.must(user, line, { unless })) === null) return;
    await operator.expect(
      "exit-code",
      "a promoted update is still held",
      (state) => {
        const service = state.service(Spec.Name);
        return service !== undefined && isHeld(service) ? state.describe(service) : null;
      },
      3_000,
    );
  },
};

const abort: Verb = {
  name: "abort",
  theme: "rollouts",
  weight: (situation) => when(listServers(situation).some(hasCanaries), 40),
  async run(first) {
    const turn = first.random.chance(750) ? await awaitHold(first) : first;
    const { operator, book, random, stack, user } = turn;
    const service = pickOne(turn, listServers(turn).filter(hasCanaries));
    const { Name: name } = service.Spec;
    const line = random.chance(400) ? `shoal stack abort ${stack}` : `shoal service abort ${name}`;
    const unless = RegExp(`canar|no earlier version|${rollbackExcuses.source}`);
    if ((await operator.must(user, line, { unless })) === null || !isHeld(service)) return;
    const release = releaseOf(service.Spec.TaskTemplate);
    // An update that changed only the config has the release of the tasks that stay.
    const running = turn.state.runningTasks(service).map(({ Spec }) => releaseOf(Spec));
    if (running.every((other) => other === release)) return;
    await operator.expect(
      "exit-code",
      "an aborted release is still the service's spec",
      (state) => {
        const current = state.service(name);
        return current && nameRelease(current) === nameRelease(service)
          ? state.describe(current)
          : null;
      },
      3_000,
    );
    book.rejected.add(nameRelease(service));
  },
};

const pauseUpdate: Verb = {
  name: "pause-update",
  theme: "rollouts",
  weight: (situation) => when(listServers(situation).some(hasOpenUpdate), 4),
  async run(turn) {
    const { Spec } = pickOne(turn, listServers(turn).filter(hasOpenUpdate));
    await turn.operator.run(turn.user, `shoal service pause ${Spec.Name}`);
  },
};

const resumeUpdate: Verb = {
  name: "resume-update",
  theme: "rollouts",
  weight: (situation) => when(listServers(situation).some(isPaused), 8),
  async run(turn) {
    const { Spec } = pickOne(turn, listServers(turn).filter(isPaused));
    await turn.operator.run(turn.user, `shoal service resume ${Spec.Name}`);
  },
};

function isPaused({ UpdateStatus }: Service): boolean {
  return /paused|held by/.test(`${UpdateStatus?.State} ${UpdateStatus?.Message}`);
}

/** A rollback without a revision goes to one that succeeded, so not to an aborted or a flawed one. */
function findBadRelease({ book, stack }: Turn, state: SwarmState): string | null {
  // An abort of a second deployment of a release does not reject the revision in which it succeeded.
  const isRejected = (release: string) =>
    book.rejected.has(release) && !book.succeeded.has(release);
  // A release that answers with errors succeeds if it gets no requests.
  const isBad = (service: Service) =>
    isRejected(nameRelease(service)) || ![null, "errors"].includes(findFlaw(service));
  const service = state.servicesOf(stack).find(isBad);
  return service === undefined ? null : state.describe(service);
}

const rollBackStack: Verb = {
  name: "roll-back-stack",
  theme: "rollouts",
  weight: (situation) => when(isDeployed(situation), 7),
  async run(turn) {
    const { operator, random, stack, state, user } = turn;
    const wasSettled = operator.isSettled;
    const dryRun = `shoal stack rollback --dry-run --format json ${stack}`;
    const plan =
      wasSettled && random.chance(500) ? parsePlan((await operator.run(user, dryRun)).out) : null;
    const flags = operator.isDisturbed ? "--detach" : "--wait --timeout 40s";
    const line = `shoal stack rollback ${flags} ${stack}`;
    if ((await operator.must(user, line, { unless: rollbackExcuses })) === null) return;
    if (operator.isDisturbed) return;
    const summary = "a stack was rolled back to a release that had not succeeded";
    await operator.expect("exit-code", summary, (now) => findBadRelease(turn, now));
    await expectServing(turn, "shoal stack rollback --wait", false);
    if (plan === null || (await operator.look()).servicesOf(stack).some(findFlaw)) return;
    comparePlan(plan, stack, state, await settle(operator));
  },
};

const rollBackService: Verb = {
  name: "roll-back-service",
  theme: "rollouts",
  weight: (situation) => when(listServers(situation).length > 0, 3),
  async run(turn) {
    const { operator, book, random, user } = turn;
    const { Name: name } = pickOne(turn, listServers(turn)).Spec;
    // These commands name the spec to restore, so it may be one that was aborted.
    for (const entry of book.rejected)
      if (entry.startsWith(`${name}:`)) book.rejected.delete(entry);
    let line = `docker service rollback --detach ${name}`;
    if (random.chance(500)) {
      const history = await operator.must(
        user,
        `shoal service history --format '{{.Revision}}' ${name}`,
      );
      const revision = pickOne(turn, history?.out.match(/\d+/g) ?? []);
      line = `shoal service rollback --detach --to ${revision} ${name}`;
    }
    await operator.must(user, line, { unless: rollbackExcuses });
  },
};

const showHistory: Verb = {
  name: "read-history",
  theme: "rollouts",
  weight: (situation) => when(isDeployed(situation), situation.book.rejected.size > 0 ? 8 : 2),
  async run({ operator, stack, user }) {
    await operator.must(user, `shoal stack history ${stack}`);
    const latest = (await readHistory(operator, stack))?.at(-1);
    const release = /^release (\d+)$/.exec(latest?.Message ?? "")?.[1];
    if (latest?.Outcome !== "rolled back" || release === undefined) return;
    const state = await operator.look();
    const kept = state
      .servicesOf(stack)
      .find((service) => releaseOf(service.Spec.TaskTemplate) === release && !isJob(service));
    if (kept === undefined || kept.UpdateStatus?.State.startsWith("rollback")) return;
    const summary = "the history calls a revision rolled back that a service still has";
    throw new BrokenPromise("exit-code", summary, state.describe(kept));
  },
};

export const rolloutVerbs: readonly Verb[] = [
  promote,
  abort,
  pauseUpdate,
  resumeUpdate,
  rollBackStack,
  rollBackService,
  showHistory,
];
