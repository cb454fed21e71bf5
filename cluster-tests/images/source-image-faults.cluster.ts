/** Builds that run away or lose their node, on three managers and a worker with 1 GiB each. */
import { existsSync } from "node:fs";
import { beforeAll, describe, expect, test } from "vitest";
import { TestProject } from "../../src/features/builds/testing/project.ts";
import { isLong, must, programs, run, until } from "../lib/command.ts";
import { buildPostgres, hasPostgres } from "../lib/postgres-image.ts";
import { Services } from "../lib/services.ts";
import { type Client, provide } from "../lib/source-images.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const hasCompose = existsSync("/usr/bin/docker-compose");
const hasRestic = existsSync("/usr/bin/restic");

describe.runIf(isLong)("builds and faults", () => {
  const swarm = testSwarm("srcf", 3, 1, "--memory", "1g");
  const services = new Services(swarm);
  const [m1 = "", , , w1 = ""] = swarm.machines;
  const env = swarm.dockerEnvironment(m1);
  const shoal = (...args: string[]) => must(`${programs}/shoal`, args, { env });
  const build = (text: string, client: Partial<Client> = {}) => {
    const project = new TestProject({ Dockerfile: `FROM busybox\n${text}\n` });
    return provide({ env, ...client }, project.directory, [project.build("shop_web")]);
  };
  let leader = "";

  beforeAll(async () => {
    leader = (await swarm.leader(m1)) ?? "";
  });

  test.skipIf(!hasPostgres)(
    "a build that allocates or forks without end fails alone, on the leader beside PostgreSQL",
    async () => {
      const onLeader = `node.hostname==${leader}`;
      await shoal("swarm", "update", "--build-constraint-add", onLeader);
      await swarm.docker(leader, ...(await buildPostgres(swarm.storage)));
      const password = "POSTGRES_PASSWORD_FILE=/etc/group";
      const flags = ["--name=db", "--constraint", onLeader, "-e", password, "--no-resolve-image"];
      await services.docker("service", "create", "-d", ...flags, "postgres:15");
      const [task] = await services.settled("db", 1);
      const container = task?.Status.ContainerStatus?.ContainerID ?? "";
      const exec = (script: string) =>
        run("docker", ["exec", container, "sh", "-c", script], {
          env: swarm.dockerEnvironment(leader),
          timeoutMs: 150_000,
        });
      await until("PostgreSQL", async () => (await exec("pgbench -iq")).code === 0 || null, 60_000);
      const load = exec("while [ ! -e /tmp/stop ]; do pgbench -n -c 4 -T 3 || exit; done");

      // These two end by themselves, so they are safe even if a limit is missing.
      const allocate = "RUN head -c 1500000000 /dev/zero | tail";
      await expect(build(allocate)).rejects.toThrow("the build ran out of memory");
      const limits = "RUN cd /sys/fs/cgroup; cat pids/pids.max 2>&- || cat pids.max";
      expect((await build(limits)).output).toMatch(/^\d{2,4}$/m);

      await expect(build("RUN tail /dev/zero")).rejects.toThrow("the build ran out of memory");
      await expect(build("RUN f() { f | f & }; f; sleep 600")).rejects.toThrow(
        /the build ran out of (processes|memory)/,
      );
      await exec("touch /tmp/stop");
      const { code, out } = await load;
      expect(code).toBe(0);
      expect(out).toContain("failed transactions: 0 ");
      expect(out).not.toMatch(/failed transactions: [1-9]|tps = 0\./);
      expect((await services.rows("db")).map(({ ID }) => ID)).toEqual([task?.ID]);
      expect(await swarm.leader(m1)).toBe(leader);
      expect(await swarm.docker(leader, "ps", "-aq", "--filter=label=shoal.build")).toBe("");
      await services.remove("db");
      await shoal("swarm", "update", "--build-constraint-rm", onLeader);
    },
    240_000,
  );

  test.runIf(hasCompose)(
    "the commands that a build without enough memory advises deploy the image",
    async () => {
      const project = new TestProject({ Dockerfile: "FROM busybox\nCMD exec sleep 1d\n" });
      const allocate = "FROM busybox\nRUN head -c 1500000000 /dev/zero | tail";
      const source = project.build("small_web", { dockerfile: { text: allocate } });
      const message = await provide({ env, stack: "small" }, project.directory, [source]).then(
        () => "",
        (error: Error) => error.message,
      );
      const [, advice = ""] = /add swap space to the node, or (.*)/.exec(message) ?? [];
      const [image, build, save, load] = [...advice.matchAll(/"([^"]+)"/g)].map(([, text]) => text);
      const inProject = (machine: string, script: string) =>
        must("sh", ["-ec", `cd ${project.directory}; PATH=${programs}:$PATH; ${script}`], {
          env: swarm.dockerEnvironment(machine),
        });
      const imageKey = image?.replace(/ (.*)/, ' "$1"');
      project.write({ "compose.yaml": `services: {web: {${imageKey}, build: .}}` });
      // The worker's engine stands for that of the user's computer, and Debian's Compose for the plugin.
      const composeBuild = build?.replace("docker compose", "docker-compose -f compose.yaml");
      await inProject(w1, `${composeBuild?.replace("SERVICE", "web")}; ${save}`);
      const placement = "placement: {constraints: [node.role==manager]}";
      project.write({
        "compose.yaml": `services: {web: {${imageKey}, stop_signal: KILL, deploy: {${placement}}}}`,
      });
      await inProject(m1, `${load}; shoal stack deploy small`);
      await services.settled("small_web", 1);
      await shoal("stack", "rm", "small");
    },
    120_000,
  );

  test("after the node that built has lost power, a build, a scale and a rollback work", async () => {
    const constraint = "node.role==worker";
    await shoal("swarm", "update", "--build-constraint-add", constraint);
    const project = new TestProject({
      Dockerfile: "FROM busybox\nCOPY name /\nRUN echo $RANDOM > /random\nCMD exec sleep 1d\n",
      "compose.yaml": "name: shop\nservices:\n  app: {build: ., stop_signal: KILL}\n",
    });
    const deploy = async (name: string, manager = m1) => {
      project.write({ name });
      const args = ["stack", "deploy", "-f", project.path("compose.yaml")];
      const outcome = await run(`${programs}/shoal`, args, {
        env: swarm.dockerEnvironment(manager),
      });
      expect(outcome).toMatchObject({ code: 0 });
      return outcome.err;
    };
    for (const name of ["one", "two"]) expect(await deploy(name)).toContain(`on node ${w1}`);

    let powerCut: Promise<unknown> | null = null;
    const onOutput = (output: string) => {
      if (!output.includes("\nstarted")) return;
      powerCut ??= shoal("swarm", "update", "--build-constraint-rm", constraint).then(() =>
        swarm.machine("kill", w1),
      );
    };
    const { output } = await build("RUN echo started; sleep 8", { onOutput });
    await powerCut;
    expect(output).toMatch(
      new RegExp(`node ${w1} was lost.*trying again\nBuilding .* node srcf-m`),
    );

    await swarm.nodeIs(m1, w1, "down");
    const readNames = async () => {
      const containers = (await services.settled("shop_app", 3)).map(
        ({ Status }) => Status.ContainerStatus?.ContainerID ?? "",
      );
      return await Promise.all(containers.map((id) => services.docker("exec", id, "cat", "/name")));
    };
    await services.docker("service", "scale", "-d", "shop_app=3");
    expect(await readNames()).toEqual(["two", "two", "two"]);
    await shoal("stack", "rollback", "--wait", "--to=1", "shop");
    await services.docker("service", "scale", "-d", "shop_app=3");
    expect(await readNames()).toEqual(["one", "one", "one"]);
    expect(await deploy("two", swarm.managers[2])).not.toContain("Building");
  }, 240_000);

  test.runIf(hasRestic)(
    "the images of the revisions are backed up, and the others are collected",
    async () => {
      const secret = `RESTIC_REPOSITORY=${swarm.storage}/backups\nRESTIC_PASSWORD=sesame\n`;
      await swarm.dockerRun(m1, ["secret", "create", "offsite", "-"], secret);
      expect
        .soft(await shoal("swarm", "update", "--backup", "offsite"))
        .toMatch(/state and 2 images\.$/);
      const listIds = async () => {
        const lists = swarm.managers.map((manager) =>
          swarm.docker(manager, "images", "-q", "shoal-source"),
        );
        return new Set((await Promise.all(lists)).join("\n").split("\n").filter(Boolean));
      };
      expect((await listIds()).size).toBeGreaterThan(2);
      // A new image is reserved for a minute.
      const prune = async () => {
        // It reports the node that is down as a failure.
        await run(`${programs}/shoal`, ["system", "prune", "--all-nodes", "--force"], { env });
        return (await listIds()).size <= 2 || null;
      };
      await until("the unneeded images to be removed", prune, 90_000);
      expect((await listIds()).size).toBe(2);
    },
    180_000,
  );
});
