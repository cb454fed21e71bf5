/** Verifies that tasks work unchanged in a user namespace, and have none of the host's IDs. */
import { chown, mkdir, readFile, rmdir, stat, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { must, until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

let node: LoneNode;
const at = (name: string) => join(node.folder, name);
const words = (text: string) => text.trim().split(/\s+/);
const containerOf = (service: string) => node.docker("ps", "-qf", `name=${service}`);
const shell = async (service: string, script: string, ...flags: string[]) =>
  await node.docker("exec", ...flags, await containerOf(service), "sh", "-ec", script);
const listArchive = (source: string) =>
  must("sh", ["-c", `docker -H unix://${node.socket} cp ${source} - | tar -tv --numeric-owner`]);

async function create(name: string, flags = ""): Promise<void> {
  const options = `-d --no-resolve-image --name ${name} --network net --stop-signal KILL ${flags}
    -l shoal.userns=on -l com.docker.stack.namespace=${name.split("_")[0]}`;
  const script = "echo started >/dev/stdout && exec httpd -f -h /etc";
  await node.docker("service", "create", ...words(options), "busybox", "sh", "-c", script);
}

async function hostUser(service: string): Promise<number> {
  const pid = await node.docker("inspect", "-f", "{{.State.Pid}}", await containerOf(service));
  return Number(await node.inside("ps", "-o", "uid:10=", "-p", pid));
}

beforeAll(async () => {
  node = await LoneNode.create("userns");
  await node.inside("mount", "--make-rshared", "/");
  await rmdir(node.dataRoot);
  await node.start();
  await Promise.all([node.loadBusybox(), node.init(), mkdir(at("host"))]);
  await writeFile(at("host/key"), "sesame", { mode: 0o640 });
  await node.docker("secret", "create", "key", at("host/key"));
  await node.docker("network", "create", "-d", "overlay", "net");
  await create(
    "shop_db",
    `--init --secret source=key,uid=7,gid=8,mode=0400 -l shoal.api=discover -p 8080:80
    --health-cmd id>/dev/stderr --health-interval 200ms
    --mount source=data,target=/data --mount type=bind,source=${at("host")},target=/bind
    --mount source=bound,target=/bound,volume-opt=type=none,volume-opt=o=bind,volume-opt=device=${at("host")}
    --mount type=image,source=busybox,target=/image --mount type=tmpfs,target=/scratch`,
  );
  await create("shop_web", "--user 1000 --read-only");
  await create("blog_web");
  for (const name of ["shop_db", "shop_web", "blog_web"]) await node.converged(name, 1);
});
afterAll(() => node?.destroy());

test("the services of a stack share a range, which no other stack has", async () => {
  const root = await hostUser("shop_db");
  expect(root).toBeGreaterThan(65_535);
  expect(await hostUser("shop_web")).toBe(root + 1000);
  expect(Math.abs((await hostUser("blog_web")) - root)).toBeGreaterThan(65_535);
});

test("files have their usual owners", async () => {
  const paths = "/ /bin/busybox /etc/hosts /data /image/bin/busybox /scratch /dev/shm";
  expect(await shell("shop_db", `stat -c %u:%g ${paths} | uniq`)).toBe("0:0");
  expect(await shell("shop_db", "cat /run/secrets/key >/dev/stdout", "-u", "7")).toBe("sesame");
  await shell("shop_db", "echo row >/data/table; chown 5:6 /data/table", "-t");
  expect(await stat(at("data/volumes/data/_data/table"))).toMatchObject({ uid: 5, gid: 6 });
});

test.each(["/bind", "/bound"])("%s does not open the files of the host's root", async (path) => {
  await expect(shell("shop_db", `cat ${path}/key`)).rejects.toThrow("Permission denied");
  await expect(shell("shop_db", `touch ${path}/new`)).rejects.toThrow("Permission denied");
});

test("names, published ports and logs work", async () => {
  const hostname = await shell("shop_db", "hostname");
  expect(await shell("shop_web", "wget -qO- shop_db/hostname")).toBe(hostname);
  const url = `http://${node.address}:8080/hostname`;
  expect(await node.inside("busybox", "wget", "-qO-", url)).toBe(hostname);
  expect(await node.docker("service", "logs", "--raw", "shop_web")).toBe("started");
});

test("a later container with the host's IDs still resolves names without connection tracking", async () => {
  await node.docker("network", "create", "plain");
  const script =
    "busybox ping -c1 probe >/dev/null; cat /proc/sys/net/netfilter/nf_conntrack_count";
  const flags = words("--rm --name probe --network plain busybox sh -ec");
  expect(await node.docker("run", ...flags, script)).toBe("0");
});

test.each(["/tmp", "/data", "/scratch"])("cp keeps the owners in %s", async (path) => {
  const id = await containerOf("shop_db");
  await writeFile(at("copied"), path);
  await chown(at("copied"), 11, 12);
  await node.docker("cp", at("copied"), `${id}:${path}`);
  expect(await shell("shop_db", `stat -c %u:%g ${path}/copied`)).toBe("11:12");
  expect(await listArchive(`${id}:${path}/copied`)).toContain(" 11/12 ");
  await node.docker("cp", `${id}:${path}/copied`, at("back"));
  expect(await readFile(at("back"), "utf8")).toBe(path);
});

test("cp gives root a file whose owner is beyond the range", async () => {
  await chown(at("copied"), 100_500, 12);
  await node.docker("cp", at("copied"), `${await containerOf("shop_db")}:/large`);
  expect(await shell("shop_db", "stat -c %u:%g /large")).toBe("0:12");
});

test("other users cannot enter the data root", async () => {
  expect((await stat(node.dataRoot)).mode & 0o007).toBe(0);
});

test("a committed image has the owners that the container saw", async () => {
  await node.docker("commit", await containerOf("shop_db"), "saved");
  const command = words("run --rm --network none saved stat -c %u /tmp /tmp/copied");
  expect(await node.docker(...command)).toBe("0\n11");
});

test("a restarted daemon keeps the ranges, and replaces the task's socket", async () => {
  const root = await hostUser("shop_db");
  const readInode = () => shell("shop_db", "stat -c %i /var/run/docker.sock");
  const inode = await readInode();
  await node.stop("KILL");
  await node.start();
  await until("the new socket", async () => (await readInode()) !== inode || null);
  await node.nodesReady(1);
  await create("shop_job");
  await node.converged("shop_job", 1);
  expect(await hostUser("shop_job")).toBe(root);
});

test("names resolve after a restart of the core", async () => {
  await node.inside("kill", "-KILL", ...(await node.processes(".*shoal-core serve .*")));
  const resolve = () => shell("shop_web", "wget -qO- shop_db/hostname");
  expect(await until("the new resolver", resolve)).toBe(await shell("shop_db", "hostname"));
});

test("an ID beyond the range is refused, and the advice helps", async () => {
  const readId = () => shell("blog_web", "id -u", "-u", "70000");
  await expect(readId()).rejects.toThrow(/user ID 70000 does not exist.* shoal.userns=off/);
  await node.docker("service", "update", "-d", "--label-add", "shoal.userns=off", "blog_web");
  await until("the host's IDs", async () => (await hostUser("blog_web")) === 0 || null);
  expect(await readId()).toBe("70000");
});

describe("cp with a stopped container", () => {
  let id = "";
  let root = 0;

  beforeAll(async () => {
    root = await hostUser("shop_db");
    await mkdir(at("host/own"));
    await chown(at("host/own"), root, root);
    await mkdir(at("memory"));
    await node.inside("mount", "-t", "ramfs", "memory", at("memory"));
    await create(
      "shop_once",
      `--restart-condition none --mount source=data,target=/data --mount source=bound,target=/bound
      --mount type=bind,source=${at("host")},target=/bind
      --mount type=bind,source=${at("memory")},target=/mnt/memory`,
    );
    await node.converged("shop_once", 1);
    id = await containerOf("shop_once");
    await node.docker("kill", id);
    await node.docker("wait", id);
    await chown(at("copied"), 11, 12);
  });

  test.each(["/bind", "/bound"])(
    "does not open the files of the host's root in %s",
    async (path) => {
      const denied = /permission denied/i;
      await expect(node.docker("cp", `${id}:${path}/key`, at("stolen"))).rejects.toThrow(denied);
      await expect(node.docker("cp", at("copied"), `${id}:${path}`)).rejects.toThrow(denied);
    },
  );

  test("translates the owners in a bind mount, and not in a volume", async () => {
    for (const path of ["/bind/own/late", "/data/late"]) {
      await node.docker("cp", at("copied"), `${id}:${path}`);
      expect(await shell("shop_db", `stat -c %u:%g ${path}`)).toBe("11:12");
      expect(await listArchive(`${id}:${path}`)).toContain(" 11/12 ");
    }
    expect(await stat(at("host/own/late"))).toMatchObject({ uid: root + 11, gid: root + 12 });
  });

  test("refuses only the paths that include a mount that cannot be mapped", async () => {
    const refusal =
      /mount at \/mnt\/memory .*does not support idmapped mounts.*start the container/;
    await expect(node.docker("cp", `${id}:/mnt`, at("all"))).rejects.toThrow(refusal);
    await expect(node.docker("cp", at("copied"), `${id}:/mnt/memory/a`)).rejects.toThrow(refusal);
    await mkdir(at("tree/memory"), { recursive: true });
    await writeFile(at("tree/memory/hidden"), "");
    await expect(node.docker("cp", `${at("tree")}/.`, `${id}:/mnt`)).rejects.toThrow(/read-only/i);
    await node.docker("cp", at("copied"), `${id}:/mnt`);
    expect(await listArchive(`${id}:/mnt/copied`)).toContain(" 11/12 ");
  });
});

test("a volume that cannot be mapped fails the task, and the advice helps", async () => {
  await node.docker(...words("volume create -o type=ramfs -o device=ramfs memory"));
  await create("blog_cache", "--mount source=memory,target=/data");
  const findError = async () =>
    (await node.tasks("blog_cache")).find(({ Status }) => Status.Err) ?? null;
  const { Status } = await until("the failure", findError);
  expect(Status.Err).toMatch(/memory.*does not support idmapped mounts.* shoal.userns=off/);
  await node.docker("service", "update", "-d", "--label-add", "shoal.userns=off", "blog_cache");
  await node.converged("blog_cache", 1);
});
