/** The verbs for the maintenance of nodes, and for the prediction of their loss. */
import { BrokenPromise, recoveryMs } from "../promises.ts";
import { hasEnded, isJob, portOf, type SwarmState } from "../state.ts";
import { injectFault } from "./faults.ts";
import { atRest, isDeployed, pickOne, settled, type Verb, when } from "./verb.ts";

const areAllActive = ({ nodes }: SwarmState) =>
  nodes.every(({ Spec }) => Spec.Availability === "active");

const drain: Verb = {
  name: "drain",
  theme: "nodes",
  weight: (situation) => when(isDeployed(situation) && areAllActive(situation.state), 7),
  async run({ operator, random, state }) {
    const busy = state.tasks
      .filter((task) => !hasEnded(task))
      .map((task) => state.hostnameOf(task));
    const node = random.pick([...busy.filter((name) => name !== ""), ...operator.nodes]);
    const isPinned = state.volumes.some(
      ({ Node, Labels }) => Node === node && Labels["shoal.volume"] !== "follow",
    );
    const isDestroyed = operator.books.some(({ isDataDestroyed }) => isDataDestroyed);
    if (!operator.isSettled || isPinned || isDestroyed) {
      const availability = random.pick(["drain", "drain", "pause"]);
      const tool = random.pick(["docker", "shoal"]);
      await operator.must("root", `${tool} node update --availability ${availability} ${node}`);
      return;
    }
    if ((await operator.must("root", `shoal node drain --wait --timeout 80s ${node}`)) === null)
      return;
    await operator.expect("exit-code", "a drained node still has a task", (now) => {
      const task = now.tasks.find((one) => !hasEnded(one) && now.hostnameOf(one) === node);
      return task === undefined ? null : `task ${task.ID} is ${task.Status.State}`;
    });
    await operator.expect(
      "exit-code",
      "a drain ended before its volume was in use again",
      (now) => {
        const moved = state.volumes
          .filter(({ Node }) => Node === node)
          .flatMap(({ Services }) => Services);
        const services = now.services.filter((one) => moved.includes(one.Spec.Name) && portOf(one));
        const waiting = services.find((service) => now.findDeviation(service) !== null);
        return waiting === undefined ? null : now.describe(waiting);
      },
    );
  },
};

const activate: Verb = {
  name: "activate",
  weight: ({ state }) => when(!areAllActive(state), 8),
  async run(turn) {
    const inactive = turn.state.nodes.filter(({ Spec }) => Spec.Availability !== "active");
    const { Description } = pickOne(turn, inactive);
    await turn.operator.must(
      "root",
      `shoal node update --availability active ${Description.Hostname}`,
    );
  },
};

const changeZone: Verb = {
  name: "change-zone",
  theme: "nodes",
  weight: () => 1.5,
  async run({ operator, random }) {
    const [zone, node] = [random.pick(["east", "west"]), random.pick(operator.nodes)];
    await operator.must("root", `shoal node update --label-add shoal.zone=${zone} ${node}`);
  },
};

const changeRole: Verb = {
  name: "demote-and-promote",
  theme: "nodes",
  weight: (situation) => atRest(situation, 1.5),
  async run(first) {
    const { operator, random } = await settled(first);
    const demoted = random.pick(operator.site.managers);
    const node = operator.site.managers.find((other) => other !== demoted) ?? demoted;
    // A task for workers that starts on the node meanwhile is stopped at the promotion, as in Docker.
    operator.disturb();
    const hasRole = (isManager: boolean) => async (): Promise<string | null> => {
      const path = `/nodes/${demoted}`;
      const row = await operator.site
        .get<SwarmState["nodes"][number]>(node, path)
        .catch(() => null);
      const isDone =
        row !== null &&
        (isManager ? row.ManagerStatus?.Reachability === "reachable" : !row.ManagerStatus);
      return isDone ? null : JSON.stringify(row);
    };
    const { code } = await operator.run("root", `shoal node demote ${demoted}`, { node });
    if (code === 0)
      await operator.expect(
        "exit-code",
        "a demoted node stays a manager",
        hasRole(false),
        recoveryMs,
      );
    const promote = async () => {
      const outcome = await operator.run("root", `shoal node promote ${demoted}`, { node });
      return outcome.code === 0 ? null : outcome.err;
    };
    await operator.expect("valid-commands", "a node cannot be promoted", promote, 30_000);
    await operator.expect("exit-code", "a promoted node stays a worker", hasRole(true), recoveryMs);
  },
};

const loseNode: Verb = {
  name: "simulate-and-lose-node",
  theme: "nodes",
  weight: (situation) => when(isDeployed(situation), atRest(situation, 2.5)),
  async run(first) {
    const turn = await settled(first);
    const { operator, random, state } = turn;
    const servers = state.services.filter((service) => !isJob(service));
    const node = pickOne(
      turn,
      servers.flatMap((one) => state.runningTasks(one)).map((task) => state.hostnameOf(task)),
    );
    const { out } = await operator.run("root", `shoal simulate --without ${node}`);
    const rows = [...out.matchAll(/^(\S+)\.\d+\S* +\S+ +(\S+) +(?:([\d.]+) s|-)/gm)];
    await injectFault(operator, node, "kill");
    const findDifference = (now: SwarmState) => {
      for (const service of servers) {
        const countElsewhere = (at: SwarmState) =>
          at.runningTasks(service).filter((task) => at.hostnameOf(task) !== node).length;
        const predicted = rows.filter(
          ([, name, to]) => name === service.Spec.Name && to !== "-",
        ).length;
        if (countElsewhere(now) - countElsewhere(state) !== predicted)
          return `${out}${now.describe(service)}`;
      }
      return now.node(node)?.Status.State === "down" ? null : `${node} is not down`;
    };
    const predictedMs = Math.max(
      0,
      ...rows.map(([, , , seconds = "0"]) => Number(seconds) * 1_000),
    );
    await operator.expect(
      "predictions",
      "the loss of a node did not go as simulated",
      findDifference,
      predictedMs + 45_000,
    );
    if (random.chance(500)) return;
    const { code, err } = await operator.run("root", `shoal node fence ${node}`);
    if (code !== 0 && !/exclusive|no task/.test(err)) {
      throw new BrokenPromise("valid-commands", "a node that is off cannot be fenced", err);
    }
  },
};

export const nodeVerbs: readonly Verb[] = [drain, activate, changeZone, changeRole, loseNode];
