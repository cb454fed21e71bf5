/** The verbs that make nodes sick, and that judge the swarm while they are. */
import { healAll, settle } from "../judges/settle.ts";
import type { Operator } from "../operator.ts";
import { BrokenPromise, recoveryMs } from "../promises.ts";
import type { Fault } from "../site.ts";
import { findFlaw, hasOpenUpdate, replicasOf, type SwarmState } from "../state.ts";
import { atRest, isDeployed, settled, type Turn, type Verb, when } from "./verb.ts";

export async function injectFault(operator: Operator, node: string, fault: Fault): Promise<void> {
  operator.disturb();
  operator.note(
    fault === "kill" ? `shoal machine kill ${node}` : `shoal machine fault ${node} ${fault}`,
  );
  operator.faults.set(node, fault);
  await operator.site.inject(node, fault);
  if (fault === "partition" || fault === "one-way") operator.cutAt = operator.site.now();
}

/** Prefers the nodes that matter: the leader, and the one with the stack's data. */
function pickVictim({ operator, book, random, state }: Turn): string {
  const important = [state.leader(), state.volume(book.volume)?.Node];
  return random.pick([
    random.pick(important) || random.pick(operator.nodes),
    random.pick(operator.nodes),
  ]);
}

const inject: Verb = {
  name: "fault",
  theme: "faults",
  weight: (situation) => {
    const { operator, state } = situation;
    const isBusy = state.volumes.some(
      ({ Transfer, Backup }) => Transfer !== null || Backup?.Job != null,
    );
    return when(operator.faults.size === 0 && isDeployed(situation), isBusy ? 40 : 9);
  },
  run: (turn) =>
    injectFault(turn.operator, pickVictim(turn), turn.random.pick(turn.operator.site.faults)),
};

const heal: Verb = {
  name: "heal",
  weight: ({ operator }) => when(operator.faults.size > 0, 8),
  run: ({ operator }) => healAll(operator),
};

const restartDaemon: Verb = {
  name: "restart-daemon",
  theme: "faults",
  weight: ({ operator }) => when(operator.faults.size === 0, 3),
  async run(turn) {
    const node = pickVictim(turn);
    turn.operator.disturb();
    turn.operator.note(`# The daemon of ${node} is killed, and its supervisor starts it again.`);
    await turn.operator.site.restartDaemon(node);
  },
};

/** One sick node must not keep the others from starting tasks, unless the verdict names it. */
const endure: Verb = {
  name: "work-beside-sick-node",
  theme: "faults",
  weight: (situation) => when(isDeployed(situation), atRest(situation, 4)),
  async run(first) {
    const turn = await settled(first);
    const { operator, random, stack, state } = turn;
    const name = `${stack}_web`;
    const service = state.service(name);
    if (service === undefined) return;
    const node = pickVictim(turn);
    await injectFault(operator, node, random.pick(operator.site.faults));
    await operator.site.sleep(random.between(0, 8_000));
    const replicas = replicasOf(service) + 2;
    const scale = async () => {
      const { code, err } = await operator.run(
        "root",
        `docker service scale -d ${name}=${replicas}`,
      );
      return code === 0 || /quota/.test(err) ? null : err;
    };
    await operator.expect(
      "recovery",
      "one sick node keeps the swarm from accepting changes",
      scale,
      recoveryMs,
    );
    const findShortage = (now: SwarmState) => {
      const current = now.service(name);
      if (current === undefined || findFlaw(current) !== null || hasOpenUpdate(current))
        return null;
      return now.runningTasks(current).length >= replicasOf(current) ? null : now.describe(current);
    };
    try {
      await operator.expect(
        "recovery",
        "one sick node keeps a service from starting tasks",
        findShortage,
        recoveryMs,
      );
    } catch (error) {
      const { out } = await operator.run("root", `shoal service explain ${name}`);
      const verdict = out.split(/^NAME /m)[0] ?? "";
      if (!(error instanceof BrokenPromise) || !verdict.includes(node)) throw error;
    }
  },
};

export const faultVerbs: readonly Verb[] = [
  inject,
  heal,
  restartDaemon,
  endure,
  {
    name: "settle",
    weight: ({ operator }) => when(!operator.isSettled, 6),
    run: async ({ operator }) => void (await settle(operator)),
  },
  {
    name: "wait",
    weight: ({ operator }) => when(!operator.isSettled, 14),
    async run({ operator, random }) {
      const seconds = random.pick(operator.faults.size > 0 ? [2, 5, 10] : [1, 2, 3]);
      operator.note(`sleep ${seconds}`);
      await operator.site.sleep(seconds * 1_000);
    },
  },
];
