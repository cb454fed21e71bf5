/**
 * Verifies that bind mounts and volumes work in the forms that tutorials commonly use. Containers
 * on one node inspect what was mounted.
 */
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

let node: LoneNode;
const run = ["run", "--rm", "--network", "none"];
const at = (name: string) => join(node.folder, name);

beforeAll(async () => {
  node = await LoneNode.create("mounts");
  // Hide the socket and data root of any dockerd that is installed on this host.
  await node.inside("sh", "-c", "mount -t tmpfs run /run && mount -t tmpfs lib /var/lib");
  await node.inside("mount", "--make-rshared", "/");
  await node.start();
  await node.loadBusybox();
  const sources = "echo hi >file; ln -s file link; mkfifo fifo; mkdir dir; ln -s dir dirlink";
  await node.inside("sh", "-c", `cd ${node.folder}; ${sources}`);
});
afterAll(async () => {
  await node?.destroy();
});

/** Returns the output of a shell script in a container with these options. */
async function seen(options: readonly string[], script: string): Promise<string> {
  return await node.docker(...run, ...options, "busybox", "sh", "-c", script);
}

describe("-v", () => {
  test.each([
    ["file", "regular file"],
    ["link", "regular file"],
    ["fifo", "fifo"],
    ["dirlink", "directory"],
    ["missing/below", "directory"],
    ["/dev/null", "character special file"],
    ["/var/run/docker.sock", "socket"],
  ])("mounts %s as a %s", async (name, type) => {
    const source = name.startsWith("/") ? name : at(name);
    expect(await seen(["-v", `${source}:/new/x:ro`], "stat -c %F /new/x")).toBe(type);
  });

  test("writes through to a file, and covers a file of the image", async () => {
    await seen(["-v", `${at("file")}:/etc/group`], "echo more >>/etc/group");
    expect(await node.inside("cat", at("file"))).toBe("hi\nmore");
  });

  test("reports a source that cannot be created", async () => {
    const { code, err } = await node.dockerRun(...run, "-v", `${at("file")}/x:/x`, "busybox", "ls");
    expect(code).toBeGreaterThan(0);
    expect(err).toMatch(/error while creating mount source path '.*file\/x': .*not a directory/);
  });

  test("maps the directories of dockerd that monitoring tools mount", async () => {
    await seen(["-v", "shown:/v"], "echo row >/v/table");
    const mounts = ["volumes:/v", "containers:/c"].flatMap((to) => ["-v", `/var/lib/docker/${to}`]);
    const script = "cat /v/shown/_data/table; ls /c/*/*-json.log | wc -l";
    expect(await seen(mounts, script)).toBe("row\n1");
    expect((await node.tryInside("test", "-e", "/var/lib/docker")).code).toBe(1);
  });

  test("gives a container that starts with the daemon the live API socket", async () => {
    const socket = ["-v", "/var/run/docker.sock:/s", "--restart", "always", "--name", "proxy"];
    await node.docker("run", "-d", "--network", "none", ...socket, "busybox", "sleep", "1d");
    await node.docker("stop", "-t", "0", "proxy");
    await node.stop();
    await node.start();
    const inode = await until("the container to start", async () => {
      const { code, out } = await node.dockerRun("exec", "proxy", "stat", "-c", "%F %i", "/s");
      return code === 0 ? out.trim() : null;
    });
    expect(inode).toBe(await node.inside("stat", "-c", "%F %i", node.socket));
    await node.docker("rm", "-f", "proxy");
  });
});

describe("a volume", () => {
  const subpath = (path: string, target = "/etc") => [
    "--mount",
    `type=volume,src=parts,dst=${target},volume-subpath=${path}`,
  ];

  beforeAll(async () => {
    await seen(["-v", "parts:/v"], "mkdir /v/empty /v/sub; ln -s / /v/out; ln -s sub /v/link");
  });

  test("of type tmpfs keeps the owner of its options", async () => {
    const options = ["type=tmpfs", "device=tmpfs", "o=size=10m,uid=1000"];
    await node.docker("volume", "create", ...options.flatMap((one) => ["-o", one]), "scratch");
    expect(await seen(["-v", "scratch:/www", "-u", "1000"], "touch /www/x; ls /www")).toBe("x");
  });

  test("is populated when a container is created, but not when it restarts", async () => {
    const script = ["sh", "-c", "stat -c %u /www; chown 7 /www"];
    await node.docker(
      "run",
      "--network",
      "none",
      "--name",
      "once",
      "-v",
      "/www",
      "busybox",
      ...script,
    );
    expect(await node.docker("start", "-a", "once")).toBe("7");
    await node.docker("rm", "-v", "once");
  });

  test("has an empty subpath populated from the image", async () => {
    expect(await seen(subpath("empty"), "ls /etc/passwd")).toBe("/etc/passwd");
  });

  test("may get its subpath between create and start, and cp sees that subpath", async () => {
    const look = ["busybox", "cat", "/v/file"];
    const id = await node.docker("create", "--network", "none", ...subpath("later", "/v"), ...look);
    expect((await node.dockerRun("start", id)).err).toContain("cannot access path");
    await seen(["-v", "parts:/v"], "mkdir /v/later");
    await node.docker("cp", at("file"), `${id}:/v/file`);
    expect(await node.docker("start", "-a", id)).toContain("hi");
    await node.docker("rm", id);
  });

  test("rejects a subpath that escapes it when the container starts", async () => {
    expect(await seen(subpath("link", "/v"), "echo ok")).toBe("ok");
    const id = await node.docker("create", ...subpath("out", "/v"), "busybox", "true");
    expect((await node.dockerRun("start", id)).err).toContain("escapes the base directory");
    await node.docker("rm", id);
  });
});

test.each([
  ["rshared", true],
  ["shared", true],
  ["rslave", false],
  ["rprivate", false],
])("a mount below a bind with %s reaches the host: %s", async (mode, reaches) => {
  const below = at(`propagation-${mode}/below`);
  await node.inside("mkdir", "-p", below);
  // The node also has copies of other tests' mounts, which disappear when those tests remove them.
  const ownMounts = async () =>
    (await node.inside("cat", "/proc/self/mountinfo"))
      .split("\n")
      .filter((line) => line.includes(node.folder));
  const before = await ownMounts();
  const bind = ["--privileged", "-v", `${at(`propagation-${mode}`)}:/h:${mode}`];
  await seen(bind, "mount -t tmpfs inner /h/below");
  expect((await node.tryInside("umount", below)).code === 0).toBe(reaches);
  expect(await ownMounts()).toEqual(before);
});

test("a bind of a parent of the data root follows host mounts, and cannot be private", async () => {
  expect(await seen(["-v", `${node.folder}:/h`], "grep ' /h ' /proc/self/mountinfo")).toContain(
    "master:",
  );
  const { err } = await node.dockerRun(
    ...run,
    "-v",
    `${node.dataRoot}:/h:rprivate`,
    "busybox",
    "true",
  );
  expect(err).toContain('must use either propagation mode "rslave" or "rshared"');
});
