/**
 * Causes each condition on a real node, under HTTP load and while an update runs. The short form has
 * one manager and one worker, and the conditions that are quick to cause. The long form has three
 * managers and two workers, and keeps each condition for two minutes, or for 20 seconds in a sample.
 * sim/node-conditions.sim.ts gives each condition to a leader, a follower and a worker.
 */
import { copyFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { isLong, must, until } from "../lib/command.ts";
import { isSampled } from "../lib/matrix.ts";
import { SickSwarm } from "../lib/sick-swarm.ts";
import { fastPolicy, webCommand } from "../lib/swarm.ts";
import { Visitors } from "../lib/visitors.ts";

const holdSeconds = Number(process.env["SHOAL_CONDITION_SECONDS"] ?? (isSampled ? 20 : 120));
const holdMs = isLong ? holdSeconds * 1_000 : 0;
const port = 8040;
const replicas = isLong ? 5 : 2;
/** `node` is the sick machine's index in the long form, in which the first three are managers. */
const cases = [
  {
    kind: "disk-full",
    node: 0,
    fault: ["full-disk"],
    cause: /largest use is files that do not belong/,
  },
  { kind: "inodes", node: 3, fault: ["no-inodes"], cause: /inodes free.*files that do not belong/ },
  { kind: "read-only-disk", node: 1, fault: ["read-only-disk"], cause: /read-only file system/ },
  { kind: "slow-disk", node: 4, fault: ["slow-disk"], cause: /takes \d+ s or longer/ },
  {
    kind: "memory-pressure",
    node: 3,
    fault: ["memory-pressure"],
    cause: /processes outside containers/,
  },
  { kind: "process-ids", node: 4, fault: ["no-pids"], cause: /\d+ of \d+ process IDs are free/ },
  {
    kind: "clock-offset",
    node: 2,
    fault: ["clock", "+3h"],
    cause: /3 hours ahead of the other nodes/,
  },
];
const shortKinds = ["disk-full", "process-ids"];

const swarm = isLong ? new SickSwarm("sick", 3, 2) : new SickSwarm("sick", 1, 1);

beforeAll(async () => {
  await swarm.make(
    "--disk",
    "600m",
    "--memory",
    "1g",
    "--engine-opt",
    "metrics-addr=:9323",
    ...fastPolicy,
    ...(isLong ? ["--fake-clock"] : []),
  );
  await swarm.loadBusybox();
  await swarm.createService(
    ...["--name", "web", "--replicas", String(replicas), "-p", `${port}:80`],
    ...["--update-monitor", "1s", "busybox", ...webCommand],
  );
  await swarm.converged(swarm.managers[0] ?? "", "web", replicas);
}, 180_000);
afterAll(() => swarm.destroy(), 180_000);

// This test comes first, because a node frees the inodes of removed tasks in the background.
test("a command on a node without inodes says that the disk is full", async () => {
  const [sick = ""] = swarm.workers;
  await swarm.machine("fault", sick, "no-inodes");
  try {
    for (const command of ["volume create scratch", "run --rm busybox true"]) {
      const { err } = await swarm.dockerRun(sick, command.split(" "));
      expect(err, command).toContain("no space left on device");
    }
  } finally {
    await swarm.machine("heal");
  }
});

for (const { kind, fault, cause, node } of cases) {
  const sick = (isLong ? swarm.machines[node] : swarm.workers[0]) ?? "";
  test.runIf(isLong || shortKinds.includes(kind))(
    `with ${kind} on ${sick}, an update completes, a killed task is replaced, and docker info names the cause`,
    { timeout: holdMs + 240_000 },
    () =>
      swarm.explained(async () => {
        const manager = swarm.managers.find((name) => name !== sick) ?? "";
        const spread = () => swarm.update(manager, "web");
        await swarm.allWell(manager);
        if (!(await swarm.runningOn(manager, "web")).includes(sick)) await spread();
        expect(await swarm.runningOn(manager, "web")).toContain(sick);
        const visitors = new Visitors([...(await swarm.addresses()).values()], port, 2, 50);
        const endsAt = Date.now() + holdMs;
        try {
          await swarm.machine("fault", sick, ...fault);
          // The update begins before the managers know of the condition.
          await spread();
          const warning = await swarm.warning(
            manager,
            `Node ${sick} has the condition ${kind}`,
            cause,
          );
          expect(warning).toMatch(/The node gets (no new|only) tasks/);
          // The node may have taken a task before its condition began.
          if ((await swarm.runningOn(manager, "web")).includes(sick)) await spread();
          await swarm.killTask(manager, "web");
          await swarm.converged(manager, "web", replicas, { notOn: [sick], timeoutMs: 60_000 });
          const explanation = await swarm.shoal(manager, "service", "explain", "web");
          expect(explanation).toMatch(/^web: healthy: /);
          expect(explanation).toContain(`Node ${sick}: ${kind}: `);
          expect(await swarm.logs()).not.toMatch(/configuring \S+ in sandbox .* temporarily/);
          const states = (await swarm.tasks(manager, "web")).map(({ Status }) => Status.State);
          expect(states).not.toContain("rejected");
          // The duration is a part of the scenario, and no wait for an event.
          await delay(Math.max(0, endsAt - Date.now()));
          await swarm.converged(manager, "web", replicas, { notOn: [sick] });
        } finally {
          const { asked, failed, firstFailure } = await visitors.leave();
          await swarm.machine("heal");
          const summary = `${kind} on ${sick}: ${failed} of ${asked} requests failed`;
          if (isLong) process.stdout.write(`${summary}\n`);
          // Only the requests to the killed task may fail. Without process IDs, the sick node's
          // httpd cannot fork either, so it drops its requests until the update has replaced it.
          const failedShareMax = kind === "process-ids" ? 0.1 : 0.02;
          expect
            .soft(failed, `${summary}: ${firstFailure}`)
            .toBeLessThanOrEqual(Math.max(10, asked * failedShareMax));
        }
      }),
  );
}

test(
  "a task stays healthy while its node has no process ID for its health check",
  () =>
    swarm.explained(async () => {
      const [manager = "", sick = ""] = [swarm.managers[0], swarm.workers[0]];
      await swarm.allWell(manager);
      await swarm.createService(
        ...["--name", "checked", "--constraint", `node.hostname==${sick}`, "--health-cmd", "true"],
        ...["--health-interval", "100ms", "--health-retries", "2", "busybox", "sleep", "1d"],
      );
      await swarm.converged(manager, "checked", 1);
      const id = await swarm.docker(sick, "ps", "-qf", "name=checked");
      await swarm.machine("fault", sick, "no-pids");
      try {
        const health = await until("five checks to fail", async () => {
          const text = await swarm.docker(sick, "inspect", "-f", "{{json .State.Health}}", id);
          return text.match(/This failure is not counted/g)?.length === 5 ? text : null;
        });
        expect(JSON.parse(health)).toMatchObject({ Status: "healthy", FailingStreak: 0 });
        const { out, err } = await swarm.dockerRun(sick, ["exec", id, "true"]);
        expect(out + err).toContain("no new process can be created");
        await expect(swarm.shoal(manager, "node", "df", sick)).rejects.toThrow(
          "limit on process IDs",
        );
      } finally {
        await swarm.machine("heal");
      }
      expect(await swarm.docker(sick, "ps", "-qf", "name=checked")).toBe(id);
      await swarm.docker(manager, "service", "rm", "checked");
    }),
  120_000,
);

test(
  "a read-only disk still serves its images, and a drain leaves its volume's task running",
  () =>
    swarm.explained(async () => {
      const [manager = "", sick = ""] = [swarm.managers[0], swarm.workers[0]];
      await swarm.allWell(manager);
      const mount = "src=data,dst=/data,volume-label=shoal.volume=follow";
      const constraint = `node.hostname==${sick}`;
      await swarm.createService(
        ...["--name", "db", "--constraint", constraint, "--mount", mount, "busybox", "sleep", "1d"],
      );
      await swarm.converged(manager, "db", 1);
      const container = () => swarm.docker(sick, "ps", "-qf", "name=db");
      const before = await container();
      await swarm.machine("fault", sick, "read-only-disk");
      try {
        await swarm.warning(manager, `Node ${sick} has the condition read-only-disk`, /read-only/);
        const { err } = await swarm.dockerRun(sick, ["run", "--rm", "busybox", "true"]);
        expect(err).toContain("read-only file system");
        await swarm.docker(
          sick,
          "save",
          "-o",
          join(dirname(swarm.socket(manager)), "saved.tar"),
          "busybox",
        );
        await expect(swarm.shoal(manager, "volume", "move", "data", manager)).rejects.toThrow(
          "is read-only, and a move has to write to it",
        );
        await swarm.docker(manager, "node", "update", "--availability", "drain", sick);
        await swarm.docker(manager, "service", "update", "-d", "--constraint-rm", constraint, "db");
        expect(await swarm.shoal(manager, "volume", "inspect", "data")).toContain(
          `volume data stays on ${sick} with any running tasks`,
        );
        expect(await container()).toBe(before);
      } finally {
        await swarm.machine("heal");
      }
      await swarm.converged(manager, "db", 1, { notOn: [sick], timeoutMs: 60_000 });
      await swarm.docker(manager, "service", "rm", "db");
      await swarm.docker(manager, "node", "update", "--availability", "active", sick);
    }),
  120_000,
);

test("a drain moves a volume off a node without inodes", async () => {
  const [manager = ""] = swarm.managers;
  const [sick = ""] = swarm.workers;
  const constraint = `node.hostname==${sick}`;
  const mount = "source=scarce,target=/data,volume-label=shoal.volume=follow";
  const flags = [
    "-d",
    "--name",
    "scarce",
    "--stop-signal",
    "KILL",
    "--constraint",
    constraint,
    "--mount",
    mount,
  ];
  await swarm.docker(manager, "service", "create", ...flags, "busybox", "sleep", "1d");
  await swarm.converged(manager, "scarce", 1);
  await swarm.docker(manager, "service", "update", "-d", "--constraint-rm", constraint, "scarce");
  await swarm.machine("fault", sick, "no-inodes");
  try {
    await swarm.shoal(manager, "node", "drain", "--wait", "--timeout", "30s", sick);
    await swarm.converged(manager, "scarce", 1, { notOn: [sick] });
  } finally {
    await swarm.machine("heal");
    await swarm.docker(manager, "node", "update", "--availability", "active", sick);
  }
  await swarm.docker(manager, "service", "rm", "scarce");
});

test(
  "the writable layer of a failed task is collected, and its log stays",
  () =>
    swarm.explained(async () => {
      const [manager = "", sick = ""] = [swarm.managers[0], swarm.workers[0]];
      await swarm.allWell(manager);
      await swarm.createService(
        ...["--name", "export", "--constraint", `node.hostname==${sick}`],
        ...["--restart-condition", "none", "busybox", "sh", "-c"],
        "head -c 30000000 /dev/zero >/export; echo gave up; exit 1",
      );
      await until("the task to fail", async () => {
        const [task] = await swarm.tasks(manager, "export");
        return task?.Status.State === "failed" || null;
      });
      const prune = (flag: string) => swarm.shoal(manager, "system", "prune", "--all-nodes", flag);
      const dataRoot = join(dirname(swarm.socket(sick)), "data");
      const freeBytes = async () =>
        Number(await swarm.machine("ssh", sick, `echo $(($(stat -f -c '%a*%S' ${dataRoot})))`));
      const before = await freeBytes();
      expect(await prune("-f")).toMatch(/writable layer +export\.1\.\w+ +30/);
      await until("the space to be free", async () => (await freeBytes()) > before + 25e6 || null);
      expect(await prune("--dry-run")).not.toContain("writable layer");
      expect(await swarm.docker(manager, "service", "logs", "--raw", "export")).toBe("gave up");
      await swarm.docker(manager, "service", "rm", "export");
    }),
  120_000,
);

test(
  "an update keeps a global task whose node is full, and continues when space is freed",
  () =>
    swarm.explained(async () => {
      const [manager = "", sick = ""] = [swarm.managers[0], swarm.workers[0]];
      await swarm.allWell(manager);
      await swarm.createService(
        ...["--name", "agent", "--mode", "global", "--update-monitor", "1s"],
        ...["busybox", "sleep", "1d"],
      );
      await swarm.converged(manager, "agent", swarm.machines.length);
      const container = () => swarm.docker(sick, "ps", "-qf", "name=agent");
      const before = await container();
      await swarm.machine("fault", sick, "full-disk");
      onTestFinished(async () => void (await swarm.machine("heal")));
      // While the disk is filling, the node is only avoided.
      await swarm.warning(sick, "This node has the condition disk-full", /B of \d+ MB free/);
      await swarm.warning(manager, `Node ${sick} has the condition disk-full`, /gets no new tasks/);
      const { err } = await swarm.dockerRun(manager, [
        "service",
        "update",
        "-d",
        "--force",
        "agent",
      ]);
      expect(err).toContain(`node ${sick} cannot start tasks (disk-full)`);
      await until("the verdict to name the node", async () => {
        const text = await swarm.shoal(manager, "service", "explain", "agent");
        return text.includes(`Reason: node ${sick} cannot start tasks (disk-full)`) || null;
      });
      expect(await swarm.docker(manager, "node", "inspect", "--pretty", sick)).toMatch(
        /disk-full: /i,
      );
      expect(await swarm.shoal(manager, "node", "ls")).toMatch(new RegExp(`${sick} .* disk-full`));
      expect(await container()).toBe(before);
      const metrics = await fetch(`http://${(await swarm.addresses()).get(manager)}:9323/metrics`);
      expect(await metrics.text()).toContain(
        `node_name="${sick}",condition="disk-full",effect="block"`,
      );
      await swarm.machine("heal");
      await swarm.updateCompleted(manager, "agent");
      expect(await container()).not.toBe(before);
    }),
  120_000,
);

test(
  "an image that does not fit on a low disk runs elsewhere, and fails if nothing else suits",
  () =>
    swarm.explained(async () => {
      const [manager = "", low = ""] = [swarm.managers[0], swarm.workers[0]];
      await swarm.allWell(manager);
      const tar = join(swarm.storage, "large.tar");
      await copyFile(join(swarm.storage, "busybox.tar"), tar);
      await writeFile(join(swarm.storage, "payload"), Buffer.alloc(90_000_000, "x"));
      await must("tar", ["-C", swarm.storage, "-rf", tar, "payload"]);
      await swarm.docker(manager, "import", tar, "localhost:1/large");
      const filler = join(swarm.storage, "machines", low, "data", "filler");
      const size = `$(($(stat -f -c '%a*%S' ${dirname(filler)}) - 70000000))`;
      await swarm.machine("ssh", low, `fallocate -l ${size} ${filler}`);
      const count = swarm.machines.length;
      const image = ["localhost:1/large", "sleep", "1d"];
      const once = ["--restart-condition", "none"];
      await swarm.createService("--name", "big", "--replicas", String(count), ...once, ...image);
      await swarm.converged(manager, "big", count, { notOn: [low], timeoutMs: 60_000 });
      expect(await swarm.docker(manager, "service", "ps", "--no-trunc", "big")).toContain(
        "withdrawn",
      );
      const constraint = ["--constraint", `node.hostname==${low}`];
      await swarm.createService("--name", "tied", ...constraint, ...once, ...image);
      const error = await until("the task to be rejected", async () => {
        const tasks = await swarm.tasks(manager, "tied");
        return tasks.find(({ Status }) => Status.State === "rejected")?.Status.Err ?? null;
      });
      expect(error).toMatch(/no space left on device/i);
      await swarm.docker(manager, "service", "rm", "big", "tied");
      await swarm.machine("ssh", low, `rm ${filler}`);
    }),
  120_000,
);

test(
  "the error of a task tells its own memory limit from the node's, and the daemon survives",
  () =>
    swarm.explained(async () => {
      const [manager = "", worker = ""] = [swarm.managers[0], swarm.workers[0]];
      const hog = ["--restart-condition", "none", "--constraint", `node.hostname==${worker}`];
      const ends = async (name: string, limit: string) => {
        await swarm.createService(
          ...[...hog, "--name", name, "--limit-memory", limit, "--label", "shoal.priority=-10"],
          ...["busybox", "sh", "-c", "cat /proc/self/oom_score_adj; exec tail /dev/zero"],
        );
        return await until(`${name} to be killed`, async () => {
          const text = await swarm.shoal(manager, "service", "explain", name);
          return text.includes("given up") ? text : null;
        });
      };
      const others = () => swarm.docker(worker, "ps", "-qf", "name=agent");
      const before = await others();
      const own = await ends("small", "32m");
      expect(own).toContain("killed because it ran out of memory at its own limit of 32 MiB");
      expect(own).toContain('"shoal service update --limit-memory SIZE small"');
      const node = await ends("large", "4g");
      expect(node).toContain("killed because the node ran out of memory");
      expect(node).toContain('"shoal service update --reserve-memory SIZE large"');
      expect(await swarm.docker(manager, "service", "logs", "--raw", "large")).toBe("200");
      expect([await others(), before.length]).toEqual([before, 12]);
      await swarm.docker(manager, "service", "update", "-d", "--limit-memory", "64m", "small");
      await swarm.docker(manager, "service", "update", "-d", "--reserve-memory", "900m", "large");
      // Of the machine's 1 GiB, 256 MiB are reserved for the host.
      await until("the reservation to be refused", async () => {
        const tasks = await swarm.tasks(manager, "large");
        return tasks.some(({ Status }) => Status.Err?.includes("insufficient resources")) || null;
      });
    }),
  120_000,
);
