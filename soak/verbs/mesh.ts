/** The verbs that switch the mesh, show its paths and make them fail. */
import { confirm, outputOf } from "../judges/commands.ts";
import { checkPings, checkTasksKept, pingCount, pingIntervalMs } from "../judges/mesh.ts";
import { healAll, settle } from "../judges/settle.ts";
import type { Operator } from "../operator.ts";
import { images } from "../stack-file.ts";
import type { SwarmState } from "../state.ts";
import { atRest, pickOne, type Situation, settled, type Turn, type Verb, when } from "./verb.ts";

/** The name of the service whose tasks ping each other, and of its network. */
const probe = "path-probe";
/** The time for a task to start on every node, or for a network to lose its last task. */
const probeMsMax = 60_000;

const hasMesh = ({ operator }: Situation): boolean => operator.site.workerBehindNat !== undefined;

/** Waits until `shoal node paths` shows a working path from a node to each manager. */
async function expectPaths(operator: Operator, node: string): Promise<void> {
  const findMissing = async () => {
    const { out, err } = await operator.run("root", `shoal node paths ${node}`);
    const working = out.split("\n").filter((line) => /\b(direct|relayed)\b/.test(line));
    const isShown = (peer: string) => peer === node || working.some((line) => line.includes(peer));
    return operator.site.managers.every(isShown) ? null : out + err;
  };
  await operator.expect("exit-code", "a node shows no path to a manager", findMissing, 30_000);
}

const showPaths: Verb = {
  name: "show-paths",
  needsRealNodes: true,
  weight: (situation) => when(hasMesh(situation) && !situation.operator.isDisturbed, 2),
  run: ({ operator, random }) => expectPaths(operator, random.pick(operator.nodes)),
};

const keepMesh: Verb = {
  name: "try-to-do-without-mesh",
  needsRealNodes: true,
  weight: (situation) => when(hasMesh(situation) && !situation.operator.isDisturbed, 1),
  async run({ operator }) {
    const { workerBehindNat = "" } = operator.site;
    const { code, err } = await operator.run("root", "shoal swarm update --mesh off");
    confirm(code !== 0, "the mesh was switched off while a node needs it");
    confirm(err.includes(workerBehindNat), "a refusal does not name the node behind NAT", err);
    const promotion = await operator.run("root", `shoal node promote ${workerBehindNat}`);
    confirm(promotion.code !== 0, "a node behind NAT was promoted");
    await outputOf(operator, "root", "shoal swarm update --mesh on");
    await expectPaths(operator, workerBehindNat);
  },
};

/** This is planned work, so the clients' requests are judged meanwhile. */
const switchMesh: Verb = {
  name: "switch-mesh-on-and-off",
  theme: "nodes",
  needsRealNodes: true,
  weight: (situation) => when(!hasMesh(situation), atRest(situation, 0.5)),
  async run(first) {
    const { operator, random, state } = await settled(first);
    await outputOf(operator, "root", "shoal swarm update --mesh on");
    try {
      await expectPaths(operator, random.pick(operator.nodes));
    } finally {
      await operator.must("root", "shoal swarm update --mesh off");
    }
    checkTasksKept(state, await settle(operator));
  },
};

const changeAddress: Verb = {
  name: "new-nat-address",
  needsRealNodes: true,
  weight: (situation) => when(hasMesh(situation), atRest(situation, 2)),
  async run(first) {
    const turn = await settled(first);
    const { operator } = turn;
    const { workerBehindNat: node = "" } = operator.site;
    const peer = pickOne(
      turn,
      operator.nodes.filter((other) => other !== node),
    );
    await judgePathFault(turn, peer, node, async () => {
      operator.note(`shoal machine fault ${node} new-address`);
      await operator.site.inject(node, "new-address");
    });
  },
};

const blockPath: Verb = {
  name: "block-direct-path",
  needsRealNodes: true,
  weight: (situation) => when(hasMesh(situation), atRest(situation, 2)),
  async run(first) {
    const turn = await settled(first);
    const { operator, random } = turn;
    const { workerBehindNat: node = "", workers } = operator.site;
    const peer = pickOne(
      turn,
      workers.filter((other) => other !== node),
    );
    await judgePathFault(turn, peer, node, async () => {
      operator.note(`shoal machine fault --between ${node},${peer} no-udp`);
      operator.faults.set(node, "no-udp");
      await operator.site.inject(node, "no-udp", peer);
    });
    // Otherwise the next steps use the relay.
    if (random.chance(500)) await healAll(operator);
  },
};

/** Injects a fault while a task on `source` pings one on `target`, and judges the outage and all tasks. */
async function judgePathFault(
  { operator }: Turn,
  source: string,
  target: string,
  inject: () => Promise<void>,
): Promise<void> {
  const findTask = (state: SwarmState, node: string) => {
    const service = state.service(probe);
    return service && state.runningTasks(service).find((task) => state.hostnameOf(task) === node);
  };
  const ping = (state: SwarmState, count: number) => {
    const container = findTask(state, source)?.Status.ContainerStatus?.ContainerID;
    const address = findTask(state, target)?.NetworksAttachments?.[0]?.Addresses[0]?.split("/")[0];
    const line = `docker exec ${container} ping -c ${count} -i ${pingIntervalMs / 1000} -W 1 ${address}`;
    return operator.run("root", line, { node: source });
  };
  const findSilence = async (state: SwarmState) => {
    const idle = operator.nodes.find((node) => findTask(state, node) === undefined);
    if (idle !== undefined) return `${idle} does not run a task of ${probe}`;
    const { code, out, err } = await ping(state, 1);
    return code === 0 ? null : out + err;
  };
  await withProbe(operator, async () => {
    const summary = "tasks on two nodes do not reach each other";
    const before = await operator.expect("recovery", summary, findSilence, probeMsMax);
    const pings = ping(before, pingCount);
    operator.disturb();
    await inject();
    const { out, err } = await pings;
    checkPings(out + err);
    checkTasksKept(before, await operator.look());
  });
}

async function withProbe(operator: Operator, work: () => Promise<void>): Promise<void> {
  const flags = `--detach --no-resolve-image --name ${probe} --mode global --network ${probe}`;
  await outputOf(operator, "root", `shoal network create --driver overlay ${probe}`);
  try {
    await outputOf(operator, "root", `shoal service create ${flags} ${images.server} /server web`);
    await work();
  } finally {
    await operator.run("root", `shoal service rm ${probe}`);
    const remove = async () => {
      const { code, err } = await operator.run("root", `shoal network rm ${probe}`);
      return code === 0 ? null : err;
    };
    await operator.expect(
      "valid-commands",
      "an unused network cannot be removed",
      remove,
      probeMsMax,
    );
  }
}

export const meshVerbs: readonly Verb[] = [
  showPaths,
  keepMesh,
  switchMesh,
  changeAddress,
  blockPath,
];
