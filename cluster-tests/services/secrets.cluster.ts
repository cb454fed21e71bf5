/**
 * Verifies that tasks read their secrets, configs, templates and volumes as in Docker, and that no
 * secret is stored on disk in plain text. Services on one manager and one worker print what they
 * find.
 */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { expect, test } from "vitest";
import { run, until } from "../lib/command.ts";
import { kill, pidsOf } from "../lib/kill.ts";
import { Services } from "../lib/services.ts";
import { testSwarm } from "../lib/test-swarm.ts";

const swarm = testSwarm("files", 1, 1);
const services = new Services(swarm);
const [m1 = "", w1 = ""] = swarm.machines;

const once = ["--restart-condition", "none"];
const onWorker = ["--constraint", "node.role==worker"];

async function create(kind: "secret" | "config", name: string, data: string, ...flags: string[]) {
  const { code, err } = await swarm.dockerRun(m1, [kind, "create", ...flags, name, "-"], data);
  expect({ code, err }).toEqual({ code: 0, err: "" });
}

test("a task reads secrets, configs and templates, and the secret does not appear on disk", async () => {
  const password = "correct-horse-battery-staple";
  await create("secret", "password", password);
  await create("config", "plain", "{{.Service.Name}}\n");
  const template = 'user={{env "USER"}} password={{secret "key"}} at {{.Node.Hostname}}\n';
  await create("config", "expanded", template, "--template-driver", "golang");
  const flags = [
    ...["--secret", "source=password,target=key,uid=65534,mode=0400", "--config", "plain"],
    ...["--config", "source=expanded,target=/etc/app/conf,mode=0440"],
    ...["--env", "USER={{.Service.Name}}-{{.Task.Slot}}", "--hostname", "{{.Task.Name}}"],
    // The task prints the secret, which would stay in the log archive.
    ...["--label", "shoal.logs=off"],
  ];
  const look =
    "cat /plain /etc/app/conf; stat -c %a:%u /run/secrets/key /etc/app/conf; hostname; exec sleep 1d";
  await services.create("reader", [...onWorker, ...flags], "sh", "-c", look);
  const [task] = await services.settled("reader", 1);
  expect((await services.printed("reader", /reader\.1\./)).split("\n")).toEqual([
    "{{.Service.Name}}",
    `user=reader-1 password=${password} at ${w1}`,
    "400:65534",
    "440:0",
    `reader.1.${task?.ID}`,
  ]);
  const refusal = await swarm.dockerRun(m1, ["secret", "rm", "password"]);
  expect(refusal.err).toContain("secret 'password' is in use by the following service: reader");
  const base64 = Buffer.from(password).toString("base64");
  const words = ["-e", password, "-e", base64];
  // Exclude the task's log, which contains the secret because the task printed it.
  const found = await run("grep", ["-rlaF", "--exclude=*-json.log", ...words, swarm.storage]);
  expect(found.out).toBe("");
  await services.remove("reader");
  await services.containersGone("reader");
  await swarm.docker(m1, "secret", "rm", "password");
});

test("redeploying a stack with a changed config updates its services, and rollback restores the old config", async () => {
  const file = join(swarm.storage, "stack.yml");
  const deploy = async (content: string) => {
    await writeFile(join(swarm.storage, "site.conf"), `${content}\n`);
    const command = "cat /site; exec sleep 1d";
    const web = {
      image: "busybox",
      command: ["sh", "-c", command],
      stop_signal: "KILL",
      configs: [{ source: "site", target: "/site" }],
      deploy: {
        update_config: { monitor: "300ms" },
        placement: { constraints: ["node.role==worker"] },
      },
    };
    const configs = { site: { file: "./site.conf", labels: { "shoal.renew": "auto" } } };
    await writeFile(file, JSON.stringify({ version: "3.8", services: { web }, configs }));
    const flags = ["--resolve-image", "never", "--detach=true"];
    await swarm.docker(m1, "stack", "deploy", ...flags, "-c", file, "st");
  };
  await deploy("one");
  await services.printed("st_web", /^one$/);
  await deploy("two");
  // Lines from different tasks can arrive in any order.
  expect((await services.printed("st_web", /two/)).split("\n").sort()).toEqual(["one", "two"]);
  await swarm.docker(m1, "service", "rollback", "-d", "st_web");
  await services.printed("st_web", /one(?:.|\n)*one/);
  await swarm.docker(m1, "stack", "rm", "st");
  expect(await swarm.docker(m1, "config", "ls", "-q", "--filter", "name=st_")).toBe("");
});

test("a config of the maximum size is replicated, and a larger one is rejected", async () => {
  await create("config", "large", "x".repeat(1_023_999));
  const { err } = await swarm.dockerRun(
    m1,
    ["config", "create", "larger", "-"],
    "x".repeat(1_024_000),
  );
  expect(err).toContain("config data must be larger than 0 and less than 1024000 bytes");
  const check = ["sh", "-c", "wc -c < /large"];
  await services.create("counter", [...onWorker, ...once, "--config", "large"], ...check);
  expect(await services.printed("counter", /\d/)).toBe("1023999");
});

test("a named volume keeps its data on the node, and an anonymous one is removed with its container", async () => {
  const volume =
    "type=volume,source={{.Service.Name}}-data,target=/data,volume-label=a={{.Task.Slot}}";
  const mounts = ["--mount", volume, "--mount", "type=volume,target=/scratch"];
  const script = "echo run >> /data/runs; cat /data/runs; touch /scratch/x; exec sleep 1d";
  await services.create("keeper", [...onWorker, ...mounts], "sh", "-c", script);
  await services.settled("keeper", 1);
  await services.update("keeper", "--force");
  await services.printed("keeper", /run\nrun\nrun/);
  const listed = ["volume", "ls", "-q", "--filter", "label=a=1"];
  expect(await swarm.docker(w1, ...listed)).toBe("keeper-data");
  expect(await swarm.docker(m1, "volume", "ls", "-q")).toBe("");
  await services.remove("keeper");
  await services.containersGone("keeper");
  expect(await swarm.docker(w1, "volume", "ls", "-q")).toBe("keeper-data");
  await swarm.docker(w1, "volume", "rm", "keeper-data");
});

test("service ps shows the mount error of a failed task", async () => {
  const options = ["type=ext4", "device=/no/such/disk"].map((one) => `volume-opt=${one}`).join(",");
  const mount = `type=volume,source=broken,target=/data,volume-driver=local,${options}`;
  await services.create("broken", [...onWorker, ...once, "--mount", mount]);
  const reason = await services.until("broken", "its end", ([row]) => row?.Status.Err ?? null);
  expect(reason).toMatch(/failed to mount local volume: mount \/no\/such\/disk:.*_data: /);
});

test("variables from secrets reach the process, its health check and execs, but no response or file", async () => {
  const password = "variable-horse-battery-staple";
  await create("secret", "token", `${password}\n`);
  // The command contains only the length of the value, because it is stored in the spec.
  const check = `test \${#TOKEN} = ${password.length}`;
  const flags = [
    ...["--secret", "source=token,target=key", "--label", "shoal.secret-env=TOKEN=key"],
    ...["--health-cmd", check, "--health-interval", "200ms", "--user", "nobody"],
  ];
  await services.create("vars", [...onWorker, ...flags], "sh", "-c", `${check} && exec sleep 1d`);
  const [task] = await services.settled("vars", 1);
  const id = task?.Status.ContainerStatus?.ContainerID ?? "";
  const daemons = await pidsOf(swarm.storage, w1, "shoald");
  kill(daemons);
  await until("a new daemon", async () => {
    const [pid] = await pidsOf(swarm.storage, w1, "shoald");
    return (pid !== undefined && !daemons.includes(pid)) || null;
  });
  await swarm.answers(w1);
  expect(await swarm.docker(w1, "exec", id, "sh", "-c", 'echo "[$TOKEN]"')).toBe(`[${password}]`);
  const responses = await Promise.all([
    swarm.docker(m1, "inspect", "vars", task?.ID ?? ""),
    swarm.docker(w1, "inspect", id),
    swarm.docker(w1, "events", "--since", "1", "--until", "0s"),
  ]);
  expect(responses.join()).not.toContain(password);
  const words = ["-e", password, "-e", Buffer.from(`${password}\n`).toString("base64")];
  expect((await run("grep", ["-rlaF", ...words, swarm.storage])).out).toBe("");
  // The search covers the core's records, which name the file but do not contain its variables.
  expect((await run("grep", ["-rlaF", '"envFile"', swarm.storage])).out).toContain("create.json");
  const refusal = await swarm.dockerRun(m1, ["service", "update", "--secret-rm", "token", "vars"]);
  expect(refusal.err).toContain("the service has no secret with the target key");
  await services.remove("vars");
});
