/**
 * Verifies that a swarm survives wrong clocks, expired certificates, changed addresses, and cloned
 * or rolled-back machines, and the loss of a registry. Each test has its own swarm.
 */

import { join } from "node:path";
import { afterEach, describe, expect, onTestFinished, test } from "vitest";
import { isLong, must, until } from "../lib/command.ts";
import { startRegistry } from "../lib/registry.ts";
import { Swarm } from "../lib/swarm.ts";

const [m1, m2, m3, w1, w2] = ["rec-m1", "rec-m2", "rec-m3", "rec-w1", "rec-w2"] as const;
/** A node compares its certificate with its clock every 30 seconds. */
const renewalMsMax = 60_000;

let swarm: Swarm;
afterEach(() => swarm?.destroy());

/** Runs `work` on a new swarm that has a task of the global service `base` on every node. */
async function onSwarm(managers: number, workers: number, work: () => Promise<void>) {
  swarm = new Swarm("rec", managers, workers);
  await swarm.make("--fake-clock", "--engine-insecure-registry", registryHost());
  await swarm.explained(async () => {
    await swarm.loadBusybox();
    await createService("base", "--mode", "global", "--mount", "src=data,dst=/data");
    await swarm.converged(m1, "base", swarm.machines.length);
    await work();
  });
}

async function createService(name: string, ...flags: string[]): Promise<void> {
  const create = ["service", "create", "-d", "--no-resolve-image", "--stop-signal", "KILL"];
  await swarm.docker(m1, ...create, "--name", name, ...flags, "busybox", "sleep", "7d");
}

const info = (machine: string, field: string): Promise<string> =>
  swarm.docker(machine, "info", "-f", `{{.Swarm.${field}}}`);
/** The registry listens on the host's address in the machines' subnet. */
const registryHost = (): string => swarm.subnet.replace("0/24", "254:5918");
const containerOf = (machine: string): Promise<string> =>
  swarm.docker(machine, "ps", "-q", "-f", "name=base");
const dataRoot = (machine: string): string => join(swarm.storage, "machines", machine, "data");
const idsOf = (machines: readonly string[]) => Promise.all(machines.map((m) => info(m, "NodeID")));

async function reports(machine: string, text: string): Promise<string> {
  return await until(
    `${machine} to report "${text}"`,
    async () => {
      const error = await info(machine, "Error");
      if (!error.includes(text)) throw new Error(error);
      return error;
    },
    renewalMsMax,
  );
}

/** Waits until the nodes are ready and without an error, and proves that each can start a task. */
async function expectWorking(machines: readonly string[] = swarm.machines): Promise<void> {
  await until(
    "all nodes to be well",
    async () => {
      const nodes = await swarm.nodes(m1);
      for (const machine of machines) {
        const node = nodes.find(({ Description }) => Description.Hostname === machine);
        const problem = await info(machine, "Error");
        const isReachable = (node?.ManagerStatus?.Reachability ?? "reachable") === "reachable";
        if (node?.Status.State !== "ready" || !isReachable || problem !== "") {
          throw new Error(`${machine} is ${node?.Status.State}: ${problem}`);
        }
      }
      return true;
    },
    renewalMsMax,
  );
  await createService("probe", "--mode", "global");
  await swarm.converged(m1, "probe", machines.length);
  await swarm.docker(m1, "service", "rm", "probe");
}

async function setClocks(machines: readonly string[], offset: string): Promise<void> {
  await Promise.all(machines.map((machine) => swarm.machine("fault", machine, "clock", offset)));
}

/** Gives a running machine the address `.HOST` in its subnet, and returns that address. */
async function changeAddress(machine: string, host: number): Promise<string> {
  const address = swarm.subnet.replace("0/24", String(host));
  await swarm.machine("ssh", machine, `ip -4 addr flush eth0; ip addr add ${address}/24 dev eth0`);
  return address;
}

describe.runIf(isLong)("clocks", () => {
  const certificateOf = (machine: string): Promise<string> =>
    must("cksum", [join(dataRoot(machine), "swarm/certificates/swarm-node.pem")]);

  test.each(["+80d", "-200d"])("the only manager recovers from a jump by %s", (offset) =>
    onSwarm(1, 1, async () => {
      const [container, certificate] = [await containerOf(w1), await certificateOf(m1)];
      await setClocks([m1], offset);
      // A manager that is in contact with its worker would ignore the jump.
      await swarm.machine("upgrade", m1);
      const isRenewed = async () => ((await certificateOf(m1)) === certificate ? null : true);
      await until("a certificate from the wrong clock", isRenewed, renewalMsMax);
      await swarm.machine("heal");
      // A new connection makes the nodes verify each other's certificates.
      await swarm.machine("upgrade", w1);
      await expectWorking();
      expect(await containerOf(w1)).toBe(container);
    }),
  );

  test("jumps on a worker, a follower and the leader stop no task and no restart", () =>
    onSwarm(3, 1, async () => {
      const containers = await Promise.all(swarm.machines.map(containerOf));
      await createService("one", "--restart-delay", "2s", "--constraint", `node.hostname==${m3}`);
      for (const machine of [w1, m2, m1]) {
        for (const offset of ["+200d", "-200d"]) {
          const [task] = await swarm.converged(m3, "one", 1);
          await setClocks([machine], offset);
          await swarm.docker(m3, "kill", task?.Status.ContainerStatus?.ContainerID ?? "");
          await swarm.machine("heal");
          const isReplaced = async () =>
            (await swarm.running(m3, "one")).find(({ ID }) => ID !== task?.ID) ?? null;
          await until(`a restart after ${offset} on ${machine}`, isReplaced, 90_000);
        }
      }
      await swarm.machine("upgrade", ...swarm.machines);
      await expectWorking();
      expect(await Promise.all(swarm.machines.map(containerOf))).toEqual(containers);
    }));
});

describe.runIf(isLong)("expired certificates", () => {
  test.each([1, 3])("a swarm of %i managers that was off for a year returns", (managers) =>
    onSwarm(managers, 2, async () => {
      const members = swarm.machines.filter((machine) => machine !== w2);
      const ids = await idsOf(members);
      await swarm.docker(w1, "exec", await containerOf(w1), "sh", "-c", "echo kept > /data/file");
      await swarm.machine("kill", w2);
      await swarm.docker(m1, "node", "rm", "--force", w2);
      await swarm.machine("kill", ...members);
      await setClocks(swarm.machines, "+365d");
      await swarm.machine("start", ...swarm.machines);
      await expectWorking(members);
      expect(await idsOf(members)).toEqual(ids);
      await swarm.converged(m1, "base", members.length);
      const read = async () => swarm.docker(w1, "exec", await containerOf(w1), "cat", "/data/file");
      expect(await until("the task on the worker", read)).toBe("kept");

      await reports(w2, "leave the swarm and join again");
      await swarm.docker(w2, "swarm", "leave");
      const token = await swarm.docker(m1, "swarm", "join-token", "-q", "worker");
      await swarm.docker(w2, "swarm", "join", "--token", token, await swarm.machine("ip", m1));
    }),
  );
});

describe.runIf(isLong)("changed addresses", () => {
  /** Runs the command that the node's error advises. */
  async function followAdvice(machine: string, address: string, manager: string): Promise<void> {
    const advice = /`docker (.*?)`/.exec(await reports(machine, "no longer on this machine"));
    const token = await swarm.docker(m1, "swarm", "join-token", "-q", "worker");
    const values: Record<string, string> = { NEW_ADDRESS: address, TOKEN: token, MANAGER: manager };
    const words = advice?.[1]?.split(" ") ?? [];
    await swarm.docker(machine, ...words.map((word) => values[word] ?? word));
  }

  const addressOf = (machine: string): Promise<string> =>
    swarm.docker(m1, "node", "inspect", "-f", "{{.Status.Addr}}", machine);

  test("a worker and a follower keep their identities and containers", () =>
    onSwarm(3, 1, async () => {
      const ids = await idsOf(swarm.machines);
      for (const [index, machine] of [w1, m2].entries()) {
        const container = await containerOf(machine);
        const address = await changeAddress(machine, 100 + index);
        await followAdvice(machine, address, await swarm.machine("ip", m1));
        await expectWorking();
        expect([await addressOf(machine), await containerOf(machine)]).toEqual([
          address,
          container,
        ]);
      }
      expect(await idsOf(swarm.machines)).toEqual(ids);
    }));

  test("a worker without --advertise-addr follows its address, and one with --listen-addr still starts", () =>
    onSwarm(1, 1, async () => {
      const manager = await swarm.machine("ip", m1);
      const token = await swarm.docker(m1, "swarm", "join-token", "-q", "worker");
      const joinAnew = async (...flags: string[]) => {
        await swarm.docker(w1, "swarm", "leave");
        await swarm.docker(m1, "node", "rm", "--force", w1);
        await swarm.docker(w1, "swarm", "join", ...flags, "--token", token, manager);
      };
      await joinAnew();
      const address = await changeAddress(w1, 100);
      await until("the new address", async () => (await addressOf(w1)) === address || null);
      await expectWorking();

      await joinAnew("--listen-addr", address);
      const id = await info(w1, "NodeID");
      // The machine gets its original address back.
      await swarm.machine("restart", w1);
      const original = await swarm.machine("ip", w1);
      await followAdvice(w1, original, manager);
      await expectWorking();
      expect([await addressOf(w1), await info(w1, "NodeID")]).toEqual([original, id]);
    }));

  test("the only manager keeps its swarm, and its worker follows it", () =>
    onSwarm(1, 1, async () => {
      const ids = await idsOf(swarm.machines);
      const containers = await Promise.all(swarm.machines.map(containerOf));
      const address = await changeAddress(m1, 100);
      await followAdvice(m1, address, "");
      await reports(w1, "run `docker swarm join` with one of the new addresses");
      const token = await swarm.docker(m1, "swarm", "join-token", "-q", "worker");
      await swarm.docker(w1, "swarm", "join", "--token", token, address);
      await expectWorking();
      expect([await addressOf(m1), await idsOf(swarm.machines)]).toEqual([address, ids]);
      expect(await Promise.all(swarm.machines.map(containerOf))).toEqual(containers);
    }));
});

describe.runIf(isLong)("disk snapshots", () => {
  /** Copies the data root of a machine that has lost power, and starts the machine again. */
  async function takeSnapshot(machine: string): Promise<string> {
    const snapshot = join(swarm.storage, `snapshot-${machine}`);
    await swarm.machine("kill", machine);
    await must("cp", ["-a", dataRoot(machine), snapshot]);
    await swarm.machine("start", machine);
    return snapshot;
  }

  async function restoreSnapshot(snapshot: string, machine: string): Promise<void> {
    await swarm.machine("kill", machine);
    await must("rm", ["-r", dataRoot(machine)]);
    await must("cp", ["-a", snapshot, dataRoot(machine)]);
    await swarm.machine("start", machine);
  }

  test("a rolled-back worker catches up, and a rolled-back manager stops voting", () =>
    onSwarm(3, 1, async () => {
      const ids = await idsOf(swarm.machines);
      const [workerDisk, managerDisk] = [await takeSnapshot(w1), await takeSnapshot(m3)];
      await expectWorking();
      await swarm.docker(m1, "service", "rm", "base");
      await createService("later", "--mode", "global");
      await swarm.converged(m3, "later", 4);
      await restoreSnapshot(workerDisk, w1);
      await restoreSnapshot(managerDisk, m3);
      await reports(m3, "run `docker node demote` and then `docker node promote`");
      await swarm.machine("upgrade", m3);
      await reports(m3, "has lost Raft entries");
      await swarm.docker(m1, "node", "demote", m3);
      await swarm.docker(m1, "node", "promote", m3);
      await expectWorking();
      await swarm.converged(m3, "later", 4);
      expect([await containerOf(w1), await containerOf(m3)]).toEqual(["", ""]);
      expect(await idsOf(swarm.machines)).toEqual(ids);
    }));

  test.each([w1, m3])("a clone of %s is refused, and can join as a new node", (original) =>
    onSwarm(3, 1, async () => {
      await swarm.machine("create", "clone");
      const snapshot = await takeSnapshot(original);
      await expectWorking();
      const container = await until("the task", async () => (await containerOf(original)) || null);
      await restoreSnapshot(snapshot, "clone");
      const advice = /`docker (.*?)`/.exec(await reports("clone", "uses this node's identity"));
      expect(await containerOf("clone")).toBe("");
      await expectWorking();
      await swarm.docker("clone", ...(advice?.[1]?.split(" ") ?? []));
      const token = await swarm.docker(m1, "swarm", "join-token", "-q", "worker");
      await swarm.docker("clone", "swarm", "join", "--token", token, await swarm.machine("ip", m1));
      await expectWorking([...swarm.machines, "clone"]);
      expect(await containerOf(original)).toBe(container);
    }),
  );
});

describe.runIf(isLong)("a registry that is gone", () => {
  test.each(["SIGKILL", "SIGSTOP"] as const)("tasks restart, scale and move after %s", (signal) =>
    onSwarm(1, 2, async () => {
      const image = `${registryHost()}/app:1`;
      const registry = await startRegistry(swarm, registryHost());
      onTestFinished(() => void registry.kill("SIGKILL"));
      const tar = join(swarm.storage, "busybox.tar");
      await swarm.docker(m1, "import", "--change", "ENV APP=1", tar, image);
      await swarm.docker(m1, "push", image);
      await swarm.docker(m1, "rmi", image);
      const create = ["service", "create", "-d", "--name", "app", "--stop-signal", "KILL"];
      const flags = ["--restart-delay", "0s", "--constraint", `node.hostname==${w1}`];
      await swarm.docker(m1, ...create, ...flags, image, "sleep", "7d");
      const [task] = await swarm.converged(m1, "app", 1);

      registry.kill(signal);
      const promptly = { timeoutMs: 15_000 };
      await swarm.docker(w1, "kill", task?.Status.ContainerStatus?.ContainerID ?? "");
      await swarm.docker(m1, "service", "scale", "-d", "app=2");
      await swarm.converged(m1, "app", 2, promptly);
      const move = [
        "--constraint-rm",
        `node.hostname==${w1}`,
        "--constraint-add",
        `node.hostname==${w2}`,
      ];
      await swarm.docker(
        m1,
        "service",
        "update",
        "-d",
        "--update-parallelism",
        "0",
        ...move,
        "app",
      );
      await swarm.converged(m1, "app", 2, { ...promptly, notOn: [w1] });
    }),
  );
});

test.runIf(isLong)("a node that was off during the rotation of a secret gets the new value", () =>
  onSwarm(1, 1, async () => {
    for (const name of ["old", "new"])
      await swarm.dockerRun(m1, ["secret", "create", name, "-"], name);
    await createService("app", "--mode", "global", "--secret", "src=old,target=password");
    await swarm.converged(m1, "app", 2);
    await swarm.machine("kill", w1);
    const rotation = ["--secret-rm", "old", "--secret-add", "src=new,target=password"];
    await swarm.docker(m1, "service", "update", "-d", ...rotation, "app");
    await swarm.docker(m1, "secret", "rm", "old");
    await swarm.machine("start", w1);
    for (const machine of swarm.machines) {
      await until(`the new value on ${machine}`, async () => {
        const container = await swarm.docker(machine, "ps", "-q", "-f", "name=app");
        const value = await swarm.docker(
          machine,
          "exec",
          container,
          "cat",
          "/run/secrets/password",
        );
        return value === "new" || null;
      });
    }
  }),
);
