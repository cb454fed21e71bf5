/** The verbs that reboot nodes. A node's reboot command leaves a mark, and the operator then restarts it. */
import type { RebootStatusJson } from "../../src/features/maintenance/model/status.ts";
import { confirm, outputOf } from "../judges/commands.ts";
import { checkOneAtATime } from "../judges/maintenance.ts";
import { settle } from "../judges/settle.ts";
import type { Operator } from "../operator.ts";
import { BrokenPromise, recoveryMs } from "../promises.ts";
import { injectFault } from "./faults.ts";
import { atRest, settled, type Verb } from "./verb.ts";

/** The reasons for which a healthy swarm refuses a reboot. */
const risks = /To reboot it regardless, add --force/;
/** In this time, the window considers each waiting node. */
const turnsMs = 50_000;

async function readStatus(operator: Operator): Promise<RebootStatusJson | null> {
  const path = "/shoal/v1/reboots";
  return await operator.site.get<RebootStatusJson>(operator.manager(), path).catch(() => null);
}

/** Carries out the reboots that the swarm orders, until it has been idle for `idleMs`. Returns their nodes. */
async function serveReboots(operator: Operator, idleMs: number): Promise<readonly string[]> {
  const { site } = operator;
  const rebooted: string[] = [];
  for (let changedAt = site.now(); ; await site.sleep(1_000)) {
    const ordered = await site.listRebootOrders();
    const absent = (await operator.look()).nodes.filter(({ Status }) => Status.State !== "ready");
    checkOneAtATime(
      ordered,
      absent.map(({ Description }) => Description.Hostname),
    );
    for (const node of ordered) {
      operator.disturb();
      operator.note(`# ${node} has run its reboot command, and reboots.`);
      await site.reboot(node);
      checkOneAtATime([node, ...(await site.listRebootOrders())], []);
      rebooted.push(node);
      changedAt = site.now();
    }
    const status = await readStatus(operator);
    const waitedMs = site.now() - changedAt;
    if (status?.Current === null && (waitedMs >= idleMs || status.Pending.length === 0))
      return rebooted;
    if (status?.Current == null || waitedMs < recoveryMs) continue;
    if (status.Current.State !== "recovering") {
      throw new BrokenPromise("exit-code", "a reboot does not happen", JSON.stringify(status));
    }
    // A service that has not recovered holds the lock, and `settle` judges that service.
    await operator.must("root", "shoal node abort-reboot", { unless: /no reboot is/ });
    return rebooted;
  }
}

const rebootNode: Verb = {
  name: "reboot-node",
  theme: "nodes",
  weight: (situation) => atRest(situation, 1.5),
  async run(first) {
    const { operator, random } = await settled(first);
    const [node, other] = [random.pick(operator.nodes), random.pick(operator.nodes)];
    const line = `shoal node reboot --detach ${node}`;
    if ((await operator.must("root", line, { unless: risks })) === null) {
      if (random.chance(500)) return;
      if ((await operator.must("root", `shoal node reboot --detach --force ${node}`)) === null)
        return;
    }
    const { code } = await operator.run("root", `shoal node reboot --detach --force ${other}`);
    if (code === 0) throw new BrokenPromise("maintenance", "a second reboot is accepted");
    const rebooted = await serveReboots(operator, 0);
    confirm(rebooted.join() === node, "the wrong nodes were rebooted", rebooted.join());
  },
};

const openWindow: Verb = {
  name: "open-reboot-window",
  theme: "nodes",
  weight: (situation) => atRest(situation, 0.7),
  async run(first) {
    const { operator, random } = await settled(first);
    const { site } = operator;
    const nodes = [...new Set([1, 2, 3].map(() => random.pick(operator.nodes)))];
    await operator.must("root", "shoal swarm update --reboot-window off");
    operator.note(`# ${nodes.join(", ")}: touch /run/reboot-required`);
    for (const node of nodes) await site.setRebootRequired(node, true);
    const isListed = async () =>
      (await readStatus(operator))?.Pending.length === nodes.length ? null : nodes.join();
    await operator.expect("exit-code", "a required reboot is not listed", isListed, recoveryMs);
    const victim = random.pick(site.workers);
    if (random.chance(300) && !nodes.includes(victim)) {
      await injectFault(operator, victim, "kill");
      const isDown = await operator.waitFor(
        (now) => now.node(victim)?.Status.State === "down",
        recoveryMs,
      );
      confirm(isDown !== null, "a node that is off stays ready");
    }
    await operator.must("root", "shoal swarm update --reboot-window 00:00-24:00");
    const rebooted =
      operator.faults.size > 0
        ? await awaitNothing(operator)
        : await serveReboots(operator, turnsMs);
    const close = async () => {
      const { code, err } = await operator.run("root", "shoal swarm update --reboot-window off");
      return code === 0 ? null : err;
    };
    await operator.expect(
      "valid-commands",
      "the reboot window cannot be removed",
      close,
      recoveryMs,
    );
    const late = await serveReboots(operator, 0);
    const unasked = [...rebooted, ...late].filter((node) => !nodes.includes(node));
    confirm(unasked.length === 0, "the window rebooted a node without need", unasked.join());
    for (const node of nodes) await site.setRebootRequired(node, false);
    await settle(operator);
  },
};

/** While a node is off, the window must reboot no other. */
async function awaitNothing(operator: Operator): Promise<readonly string[]> {
  await operator.site.sleep(turnsMs / 2);
  checkOneAtATime(await operator.site.listRebootOrders(), [...operator.faults.keys()]);
  return [];
}

const readMaintenance: Verb = {
  name: "read-maintenance",
  theme: "chores",
  weight: (situation) => atRest(situation, 0.5),
  async run(first) {
    const { operator } = await settled(first);
    const reboots = await outputOf(operator, "root", "shoal node reboot --status");
    confirm(reboots.startsWith("Reboot window: off"), "a reboot window has appeared", reboots);
    const upgrade = await outputOf(operator, "root", "shoal swarm upgrade --status");
    confirm(upgrade.startsWith("No upgrade is in progress"), "an upgrade has appeared", upgrade);
  },
};

export const maintenanceVerbs: readonly Verb[] = [rebootNode, openWindow, readMaintenance];
