/**
 * Goal: bind mounts and volumes work in the forms that tutorials teach. How: one node, and containers that look at what was mounted.
 */
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { until } from "./lib/command.ts";
import { LoneNode } from "./lib/lone-node.ts";

let node: LoneNode;
const run = ["run", "--rm", "--network", "none"];
const at = (name: string) => join(node.folder, name);

beforeAll(async () => {
  node = await LoneNode.create("mounts");
  // The node has neither the socket nor the data root of a dockerd that may be installed on this machine.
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

  test("names a source that cannot be created", async () => {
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
