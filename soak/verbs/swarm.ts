/** The verbs that back up the swarm, lock its managers and replace a worker. */
import { confirm, outputOf } from "../judges/commands.ts";
import { settle } from "../judges/settle.ts";
import { recoveryMs } from "../promises.ts";
import type { SwarmState } from "../state.ts";
import { atRest, pickOne, settled, type Verb, when } from "./verb.ts";

const backUpSwarm: Verb = {
  name: "back-up-swarm",
  theme: "chores",
  needsRealNodes: true,
  weight: ({ operator }) => when(!operator.isDisturbed, 1),
  async run({ operator, state }) {
    const { provideFile } = operator.site;
    const path = provideFile("The backup replaces this file.");
    const rest = `--passphrase-file ${provideFile("passphrase")} ${path}`;
    await outputOf(operator, "root", `shoal swarm backup ${rest}`);
    const shown = await outputOf(operator, "root", `shoal swarm backup inspect ${rest}`);
    const counts = `nodes ${state.nodes.length}, services ${state.services.length},`;
    confirm(shown.includes(counts), "a backup of the swarm lacks objects", `${counts}\n${shown}`);
    const { code } = await operator.run("root", `shoal swarm backup inspect ${path}`);
    confirm(code !== 0, "an encrypted backup can be read without its passphrase");
    await outputOf(operator, "root", "shoal swarm recover --dry-run");
    const managers = (await operator.look()).nodes.filter(({ Spec }) => Spec.Role === "manager");
    confirm(managers.length === operator.site.managers.length, "a dry run demoted a manager");
  },
};

const lock: Verb = {
  name: "lock-and-unlock",
  theme: "nodes",
  needsRealNodes: true,
  weight: (situation) => atRest(situation, 0.5),
  async run(first) {
    const { operator, random } = await settled(first);
    const { site } = operator;
    const node = random.pick(site.managers);
    const succeeds = (line: string, input?: string) => async () => {
      const { code, err } = await operator.run("root", line, { node, ...(input && { input }) });
      return code === 0 ? null : err;
    };
    const findUnlocked = async () => {
      const info = await site
        .get<{ Swarm: { LocalNodeState: string } }>(node, "/info")
        .catch(() => null);
      return info?.Swarm.LocalNodeState === "locked" ? null : JSON.stringify(info?.Swarm ?? null);
    };
    await outputOf(operator, "root", "shoal swarm update --autolock=true", { node });
    try {
      const key = await outputOf(operator, "root", "shoal swarm unlock-key --rotate --quiet", {
        node,
      });
      // A manager that is killed before it has stored the new key needs the previous one.
      await site.sleep(2_000);
      operator.disturb();
      operator.note(`# The daemon of ${node} is killed, and its supervisor starts it again.`);
      await site.restartDaemon(node);
      await operator.expect("exit-code", "a restarted manager is not locked", findUnlocked, 30_000);
      const unlock = succeeds("shoal swarm unlock", `${key}\n`);
      await operator.expect("exit-code", "the unlock key does not unlock a manager", unlock);
    } finally {
      const disable = succeeds("shoal swarm update --autolock=false");
      await operator.expect("recovery", "an unlocked manager does not work", disable, recoveryMs);
    }
    await settle(operator);
  },
};

const rejoin: Verb = {
  name: "rejoin-worker",
  theme: "nodes",
  needsRealNodes: true,
  weight: (situation) => atRest(situation, 0.7),
  async run(first) {
    const turn = await settled(first);
    const { operator, state } = turn;
    // A node that leaves takes its volumes with it.
    const node = pickOne(
      turn,
      operator.site.workers.filter((name) => state.volumes.every(({ Node }) => Node !== name)),
    );
    // The end of a rotation of the root certificate would revoke the token.
    const swarm = await operator.site.get<{ RootRotationInProgress: boolean }>(
      operator.manager(),
      "/swarm",
    );
    if (swarm.RootRotationInProgress) return;
    const create =
      "shoal swarm join-token create --expires 10m --uses 1 --availability pause worker";
    const [, token, address] =
      /--token (\S+) (\S+)/.exec(await outputOf(operator, "root", create)) ?? [];
    operator.disturb();
    const succeeds = (summary: string, line: string, options = {}) => {
      const findError = async () => {
        const { code, err } = await operator.run("root", line, options);
        return code === 0 ? null : err;
      };
      return operator.expect("valid-commands", summary, findError, 30_000);
    };
    await succeeds("a worker cannot leave", "shoal swarm leave", { node });
    await operator.waitFor((now) => now.node(node)?.Status.State === "down", 30_000);
    await succeeds("a node that has left cannot be removed", `shoal node rm ${node}`);
    await succeeds("a worker cannot join", `shoal swarm join --token ${token} ${address}`, {
      node,
    });
    const findAbsence = (now: SwarmState) =>
      now.node(node)?.Status.State === "ready" ? null : `${node} is not ready`;
    const joined = await operator.expect("exit-code", "a node has not joined", findAbsence, 30_000);
    await settle(operator);
    const list = "shoal swarm join-token ls --format '{{.ID}} {{.Uses}}'";
    const [id, uses] = (await outputOf(operator, "root", list)).split(/\s/);
    await outputOf(operator, "root", `shoal swarm join-token rm ${id}`);
    confirm(uses === "1/1", "the use of a join token was not counted", uses);
    confirm(
      (await outputOf(operator, "root", list)) === "",
      "a removed join token is still listed",
    );
    const availability = joined.node(node)?.Spec.Availability;
    confirm(availability === "pause", "a node lacks the availability of its token", availability);
  },
};

export const swarmVerbs: readonly Verb[] = [backUpSwarm, lock, rejoin];
