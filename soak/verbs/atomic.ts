/** The verbs that deploy a release with `--atomic`, and follow it while faults strike. */
import type { RevisionJson } from "../../src/features/stacks/model/stack-plan.ts";
import { findRemains, isInProgress, readHistory } from "../judges/atomic.ts";
import { confirm } from "../judges/commands.ts";
import { healAll, reviveNodes, settle } from "../judges/settle.ts";
import { StepSkipped } from "../operator.ts";
import { BrokenPromise, recoveryMs } from "../promises.ts";
import { findFlaw, hasEnded, isHeld, type SwarmState } from "../state.ts";
import { type Draft, expectServing, findUndeployed } from "./deployments.ts";
import { injectFault } from "./faults.ts";
import { atomicExcuses, deployDraft, loseTask, writeRelease } from "./releases.ts";
import { atRest, isDeployed, type Situation, settled, type Turn, type Verb, when } from "./verb.ts";

const isPossible = (situation: Situation) =>
  isDeployed(situation) && !situation.operator.site.isEarlierBuild;

function drawFlags({ book, random, state }: Turn): string {
  const canBackUp = state.volume(book.volume)?.Labels["shoal.backup"] !== undefined;
  book.wasAtomic = true;
  if (!canBackUp || book.isDataDestroyed || random.chance(500)) return "--prune --atomic";
  book.mayBackUp();
  return "--prune --backup";
}

/** Strikes the leader, or the node of a migration, in one of the deployment's phases. */
async function strike({ operator, random, stack }: Turn): Promise<void> {
  await operator.site.sleep(random.between(0, random.pick([300, 3_000, 10_000])));
  const state = await operator.look();
  const ids = state.servicesOf(stack).map(({ ID }) => ID);
  const busy = state.tasks
    .filter(
      (task) =>
        ids.includes(task.ServiceID) && !hasEnded(task) && (task.OneOff ?? task.JobIteration),
    )
    .map((task) => state.hostnameOf(task));
  const node = random.pick([state.leader(), ...busy]) || random.pick(operator.nodes);
  await injectFault(operator, node, random.pick(["kill", random.pick(operator.site.faults)]));
  await operator.site.sleep(random.between(1_000, 20_000));
  await healAll(operator);
  await reviveNodes(operator);
}

/** Decides on the canaries that hold the deployment, and returns its revision once it has ended. */
async function follow(turn: Turn, { release }: Draft): Promise<RevisionJson> {
  const { operator, random, stack, user } = turn;
  const isPromoted = random.chance(700);
  let revision: RevisionJson | undefined;
  const findProgress = async (state: SwarmState) => {
    const history = await readHistory(operator, stack);
    revision = history?.findLast(({ Message }) => Message === `release ${release}`);
    if (revision !== undefined && !isInProgress(revision)) return null;
    const held = state.servicesOf(stack).find(isHeld);
    if (held !== undefined)
      await operator.run(
        user,
        isPromoted
          ? `shoal service promote ${held.Spec.Name}`
          : `shoal service abort ${held.Spec.Name}`,
      );
    const services = state.servicesOf(stack).map((one) => state.describe(one));
    return [JSON.stringify(revision?.Rollout), ...services].join("\n");
  };
  await operator.expect(
    "atomic",
    "an atomic deployment does not end",
    findProgress,
    2 * recoveryMs,
  );
  if (revision === undefined) throw new StepSkipped();
  return revision;
}

/** Returns false if the deployment was refused for an acceptable reason. */
async function deployAndWait(turn: Turn, draft: Draft, flags: string): Promise<boolean> {
  const { operator, book, stack } = turn;
  const { file, input, release, user } = draft;
  const line = `shoal stack deploy --wait --timeout 80s ${flags} --resolve-image never --message 'release ${release}' -c - ${stack}`;
  book.file = file;
  const { code, out, err } = await operator.run(user, line, { input });
  if (code !== 0 && RegExp(`quota|${atomicExcuses}`).test(err) && !/ failed: /.test(err))
    return false;
  const isUnderstood = code === 0 || / failed: |did not converge/.test(err);
  if (!isUnderstood)
    throw new BrokenPromise("valid-commands", "an atomic deployment is refused", err);
  if (/ converged$/m.test(out) && code === 0)
    await expectServing(turn, "shoal stack deploy --atomic --wait", false);
  if (!/the stack has returned/.test(err)) return true;
  const summary = "a stack was said to have returned, but has a part of the failed release";
  await operator.expect("exit-code", summary, (now) => findRemains(now, stack, release, null));
  return true;
}

const followAtomicRelease: Verb = {
  name: "follow-atomic-release",
  theme: "releases",
  weight: (situation) => when(isPossible(situation), atRest(situation, 6)),
  async run(first) {
    const turn = await settled(first);
    const { operator, random, stack, state } = turn;
    const history = (await readHistory(operator, stack)) ?? [];
    const [draft, flags] = [writeRelease(turn), drawFlags(turn)];
    const waits = random.chance(400);
    if (!(await (waits ? deployAndWait : deployDraft)(turn, draft, flags))) return;
    if (!waits && operator.themes.has("faults") && random.chance(600)) await strike(turn);
    const { Rollout: rollout } = await follow(turn, draft);
    const details = JSON.stringify(rollout);
    if (rollout?.Phase === "succeeded") {
      const now = await operator.look();
      const flawed = now.servicesOf(stack).find((one) => ![null, "errors"].includes(findFlaw(one)));
      const problem = flawed ? now.describe(flawed) : findUndeployed(stack, draft.file, now);
      confirm(
        problem === null,
        "an atomic deployment succeeded without its release",
        problem ?? "",
      );
      return;
    }
    const hasExcuse = draft.hasFlaw || operator.isDisturbed || /canar|abort|quota/.test(details);
    if (!hasExcuse)
      throw new BrokenPromise("valid-commands", "a good atomic deployment has failed", details);
    // A stack that has never succeeded has nothing to return to.
    if (!history.some(({ Outcome }) => Outcome === "deployed")) return;
    const good = history.at(-1)?.Outcome === "deployed" ? state : null;
    const findProblem = async (now: SwarmState) => {
      const remains = findRemains(now, stack, draft.release, good);
      const latest = remains && (await readHistory(operator, stack))?.slice(-2);
      return remains && `${remains}\n${JSON.stringify(latest)}`;
    };
    const summary = "a stack does not return to its last good revision";
    await operator.expect("atomic", summary, findProblem, recoveryMs);
    if (random.chance(500)) await loseTask({ ...turn, state: await settle(operator) });
  },
};

/** The next steps meet the deployment in any phase, and may roll it back, abort it or replace it. */
const startAtomicRelease: Verb = {
  name: "start-atomic-release",
  theme: "releases",
  weight: (situation) => when(isPossible(situation), 4),
  run: async (turn) => void (await deployDraft(turn, writeRelease(turn), drawFlags(turn))),
};

export const atomicVerbs: readonly Verb[] = [followAtomicRelease, startAtomicRelease];
