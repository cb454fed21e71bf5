/** Shoal on a Debian server whose SELinux policy is enforcing. The tests share one guest. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { readPage, runTutorial } from "../lib/tutorial.ts";
import { layeredImage } from "./artifacts.ts";
import { eventually, Guest, once, removeGuests } from "./guest.ts";
import { createOperator } from "./operator.ts";
import { releaseUrl, serveRelease, stopServing } from "./release-server.ts";

const auditLog = "/var/log/audit/audit.log";
const confined = /^system_u:system_r:container_t:s0:c\d+,c\d+$/;
const unconfined = "system_u:system_r:shoal_t:s0";
const printLabel = `sh -c 'tr -d "\\0" < /proc/$$/attr/current'`;
const connect = `python3 -c 'from socket import *; socket(AF_UNIX).connect("/var/run/docker.sock")'`;

const enforcingGuest = once(async () => {
  const guest = await Guest.bootSystem("debian-13-selinux", "hosts-selinux");
  if ((await guest.sh("getenforce")) === "Enforcing") return guest;
  // Debian's own cloud-init and haproxy.service cause denials, and Shoal uses neither.
  // The driver wrote its files before the policy was loaded.
  await guest.sh(`dpkg --purge cloud-init; systemctl disable haproxy; restorecon -RF /etc /root /var
sed -i s/^SELINUX=.*/SELINUX=enforcing/ /etc/selinux/config`);
  await guest.reboot();
  expect(await guest.sh(`: > ${auditLog}; getenforce`)).toBe("Enforcing");
  return guest;
});

const sh = async (script: string) => await (await enforcingGuest()).sh(script);
const run = (args: string) => sh(`docker run --rm ${args}`);
/** Returns the denials since the last call. */
const takeDenials = () =>
  sh(`grep -aE 'avc: +denied|SELINUX_ERR' ${auditLog} || true; : > ${auditLog}`);

beforeAll(removeGuests);
afterEach(async () => expect(await takeDenials()).toBe(""));
afterAll(removeGuests);
afterAll(stopServing);

/** Runs the tutorial, and returns the labels that its containers had before its last step. */
async function followTutorial(): Promise<readonly string[]> {
  const { address } = await enforcingGuest();
  await serveRelease();
  const { home, shell } = await createOperator();
  const key = (await readFile(join(home, ".ssh/id_ed25519.pub"), "utf8")).trim();
  await sh(`echo '${key}' >> /root/.ssh/authorized_keys`);
  let labels = "";
  await runTutorial({
    addresses: [address, address, address],
    releaseUrl,
    imageFolder: home,
    async shell(script) {
      if (script.includes("stack rm")) {
        labels = await sh("ps -o label= $(docker inspect -f '{{.State.Pid}}' $(docker ps -q))");
      }
      return await shell(script);
    },
  });
  await eventually("the tasks to be removed", async () => (await sh("docker ps -aq")) === "");
  await sh(`shoal volume rm --force $(shoal volume ls -q); shoal secret rm backups
rm -r /var/backups/guestbook`);
  return labels.split(/\s+/);
}

async function runInUserNamespace(): Promise<void> {
  const flags = "--label shoal.userns=on --secret word --mount src=mapped,dst=/v --init";
  await sh(`echo text | docker secret create word -
docker service create --quiet --name mapped --no-resolve-image ${flags} redis:7 sleep 9999`);
  const script = "cp /run/secrets/word /v; cat /v/word /proc/self/uid_map";
  const output = await sh(`docker exec $(docker ps -qf name=mapped) sh -ec '${script}'`);
  expect(output).toMatch(/^text\s+0 +[1-9]\d+ +65536$/);
  await sh("docker service rm mapped; docker secret rm word");
}

test("selinux: the tutorial runs without selinux-enabled", async () => {
  expect(await followTutorial()).toEqual([unconfined, unconfined]);
});

test("selinux: a user namespace works without selinux-enabled", runInUserNamespace);

test("selinux: the manual's commands turn the setting on", async () => {
  const page = await readPage("docs/reference/selinux.md", { addresses: [], releaseUrl });
  const [, commands = "false"] = /^```sh\n(.*?)^```$/ms.exec(page) ?? [];
  await sh(`mkdir -p /etc/shoal; echo '{"selinux-enabled": true}' > /etc/shoal/daemon.json`);
  expect(await sh(commands)).toContain("name=selinux");
  // Debian's policy denies setsebool some steps that it can do without.
  expect((await takeDenials()).replace(/^.*comm="setsebool".*\n?/gm, "")).toBe("");
  await (await enforcingGuest()).pipe(await layeredImage("box:latest", 1), "docker load");
});

test("selinux: the tutorial runs with selinux-enabled", async () => {
  const labels = new Set(await followTutorial());
  expect([...labels]).toEqual([expect.stringMatching(confined), expect.stringMatching(confined)]);
});

test("selinux: a user namespace works with selinux-enabled", runInUserNamespace);

test("selinux: a container cannot read the :Z files of another, and can read its :z files", async () => {
  await sh("mkdir -p /srv/private /srv/shared; echo old > /srv/private/old");
  const write = "sh -ec 'cat /p/old; echo new | tee /p/new /s/new > /v/new'";
  expect(await run(`-v /srv/private:/p:Z -v /srv/shared:/s:z -v both:/v box ${write}`)).toBe("old");
  expect(await run("-v /srv/shared:/s -v both:/v box cat /s/new /v/new")).toBe("new\nnew");
  expect(await takeDenials()).toBe("");
  for (const name of ["old", "new"]) {
    await expect(run(`-v /srv/private/${name}:/f box cat /f`)).rejects.toThrow("Permission denied");
  }
  expect(await takeDenials()).toMatch(/comm="cat".*container_file_t:s0:c/);
});

test("selinux: system directories and unknown labels are refused", async () => {
  await sh(
    "ln -sfn /etc /srv/link; docker volume create -o type=none -o o=bind -o device=/etc etc",
  );
  for (const source of ["/usr", "/srv/link", "/var/lib/shoal", "etc"]) {
    await expect(run(`-v ${source}:/x:Z box true`)).rejects.toThrow("is not allowed");
  }
  await run("--security-opt label=disable -v etc:/x box cat /x/hostname");
  expect(await sh("stat -c %C /etc")).toBe("system_u:object_r:etc_t:s0");
  await expect(run("--security-opt label=type:no_t box true")).rejects.toThrow("does not define");
});

test("selinux: all processes of a container have its label, also after a daemon restart", async () => {
  const health = "--health-cmd 'grep container_t /proc/self/attr/current' --health-interval 10s";
  await sh(`docker run -d --name one --init --ipc shareable --tmpfs /t ${health} box sleep 9999`);
  const inspect = (field: string) => sh(`docker inspect -f '{{${field}}}' one`);
  const label = await inspect(".ProcessLabel");
  expect(label).toMatch(confined);
  await eventually("a check", async () => (await inspect(".State.Health.Status")) === "healthy");
  await sh("systemctl restart shoal");
  expect(await sh(`docker exec -t one ${printLabel}`)).toBe(label);
  expect(await run(`--pid container:one --ipc container:one box ${printLabel}`)).toBe(label);
  await run("--network container:one --security-opt no-new-privileges box cat /etc/hosts");
  await sh("docker exec one touch /dev/shm/a /dev/mqueue/a /t/a /etc/hosts");
  expect(await run("-u 1 box sh -c 'echo out > /dev/stdout'")).toBe("out");
  expect(await run(`--privileged box ${printLabel}`)).toBe(unconfined);

  await sh("docker cp /etc/hostname one:/a; docker kill one; docker cp /etc/hostname one:/b");
  await sh("docker commit one copy; docker rm one");
  expect(await sh("docker save copy | grep -ac security.selinux || true")).toBe("0");
  await run("--no-healthcheck --mount type=image,src=copy,dst=/i copy cat /a /b /i/a");
});

test("selinux: a project's build mounts, files, :Z mount, context and socket work", async () => {
  await sh(`mkdir -p project/files; cd project; echo text | tee secret > files/a
cat > Dockerfile <<'END'
FROM python:3.13-slim
RUN --mount=type=cache,target=/c --mount=target=/b --mount=from=box,target=/f --mount=type=secret,id=s cat /b/files/a /f/etc/passwd /run/secrets/s > /c/a
END
cat > compose.yaml <<'END'
services:
  app:
    build: { context: ., secrets: [s] }
    command: sleep 9999
    security_opt: ["label=level:s0:c1,c2"]
    volumes: ["./files:/files", "/srv/app:/app:Z"]
    configs: [c]
    deploy: { labels: { shoal.api: discover } }
secrets: { s: { file: secret } }
configs: { c: { file: secret } }
END
shoal stack deploy`);
  await sh("docker exec $(docker ps -qf name=project_app) sh -c 'cat /files/a /c > /app/a'");
  expect(await sh("stat -c %C /srv/app/a")).toBe("system_u:object_r:container_file_t:s0:c1,c2");
  expect(await sh(`docker exec $(docker ps -qf name=project_app) ${connect}`)).toBe("");
  expect(await takeDenials()).toBe("");
  const withSocket = `-v /run/shoal/shoal.sock:/var/run/docker.sock python:3.13-slim ${connect}`;
  await expect(run(withSocket)).rejects.toThrow("Permission denied");
  expect(await takeDenials()).toContain('name="shoal.sock"');
  await sh("shoal stack rm project");
});
