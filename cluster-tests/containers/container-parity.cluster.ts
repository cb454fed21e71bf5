/** Container behavior that must match dockerd's: layer changes, commits, links and inspect output. All tests share one node. */
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { LoneNode } from "../lib/lone-node.ts";

let node: LoneNode;

beforeAll(async () => {
  node = await LoneNode.create("parity");
  await node.start();
  await node.loadBusybox();
  await run(
    "base",
    [],
    "busybox",
    "mkdir -p /app/sub/deep; touch /app/sub/a /app/sub/deep/b /app/sub/deep/c",
  );
  await node.docker(
    "commit",
    "-c",
    "ENV STAGE=image",
    "-c",
    "EXPOSE 53/udp 80",
    "-c",
    "VOLUME /store",
    "base",
    "localhost/app",
  );
});
afterAll(async () => {
  await node?.destroy();
});

async function run(
  name: string,
  options: readonly string[],
  image: string,
  script: string,
): Promise<string> {
  return await node.docker(
    "run",
    "--name",
    name,
    "--network",
    "none",
    ...options,
    image,
    "sh",
    "-c",
    script,
  );
}

async function inspect(name: string, field: string): Promise<unknown> {
  return JSON.parse(await node.docker("inspect", "-f", `{{json .${field}}}`, name));
}

describe("diff and commit", () => {
  test("diff lists the files that a replaced directory no longer has", async () => {
    await run(
      "replaced",
      [],
      "localhost/app",
      "rm -r /app/sub; mkdir -p /app/sub/deep; touch /app/sub/deep/b",
    );
    const changes = (await node.docker("diff", "replaced")).split("\n");
    expect(changes.filter((line) => line.includes("/app"))).toEqual([
      "C /app",
      "C /app/sub",
      "D /app/sub/a",
      "C /app/sub/deep",
      "C /app/sub/deep/b",
      "D /app/sub/deep/c",
    ]);
  });

  test("diff lists the mount points of a container, but not those of the engine", async () => {
    await run("mounted", ["-v", "data:/var/lib/db", "--tmpfs", "/scratch"], "busybox", "true");
    expect(await node.docker("diff", "mounted")).toBe(
      "A /scratch\nA /var\nA /var/lib\nA /var/lib/db",
    );
  });

  test("a commit keeps the mount points of a container", async () => {
    await run("with-volume", ["-v", "data:/var/lib/db"], "busybox", "touch /changed");
    await node.docker("commit", "with-volume", "localhost/with-volume");
    expect(await run("from-volume", [], "localhost/with-volume", "ls /var/lib")).toBe("db");
  });

  test("a variable that the container unset stays unset in the committed image", async () => {
    await run("unset", ["-e", "OWN=1", "-e", "STAGE"], "localhost/app", "true");
    await node.docker("commit", "unset", "localhost/unset");
    // The Docker CLI sends the variables in random order.
    const variables = (await inspect("localhost/unset", "Config.Env")) as string[];
    expect(variables.toSorted()).toEqual(["OWN=1", "STAGE"]);
    expect(await run("from-unset", [], "localhost/unset", 'echo "$OWN,$STAGE"')).toBe("1,");
  });
});

test("a directory as the command fails with the message that clients map to exit code 126", async () => {
  const { code, err } = await node.dockerRun("run", "--rm", "--network", "none", "busybox", "/etc");
  expect(code).toBe(126);
  expect(err).toContain("is a directory: permission denied");
});

describe("networks", () => {
  beforeAll(async () => {
    await node.docker("network", "create", "--subnet", "172.30.1.0/24", "front");
    await node.docker("network", "create", "--subnet", "172.30.2.0/24", "back");
    await node.docker(
      "run",
      "-d",
      "--name",
      "routed",
      "--network",
      "front",
      "busybox",
      "sleep",
      "999",
    );
  });

  test("an interface has the broadcast address of its subnet", async () => {
    expect(await node.docker("exec", "routed", "ip", "address")).toContain("/24 brd 172.30.1.255 ");
  });

  test("the default route uses the network whose name sorts first", async () => {
    const route = async () =>
      (await node.docker("exec", "routed", "ip", "route")).split("\n")[0]?.trim();
    await node.docker("network", "connect", "back", "routed");
    expect(await route()).toBe("default via 172.30.2.1 dev eth1");
    await node.docker("restart", "-t", "0", "routed");
    expect(await route()).toBe("default via 172.30.2.1 dev eth1");
    await node.docker("network", "disconnect", "back", "routed");
    expect(await route()).toBe("default via 172.30.1.1 dev eth0");
  });
});

test("an exec gets the link variables, including those of the linked image", async () => {
  await node.docker("run", "-d", "--name", "db", "localhost/app", "sleep", "999");
  await node.docker(
    "run",
    "-d",
    "--name",
    "client",
    "--link",
    "db:peer",
    "busybox",
    "sleep",
    "999",
  );
  const script = 'echo "$PEER_PORT $PEER_ENV_STAGE"';
  expect(await node.docker("exec", "client", "sh", "-c", script)).toMatch(/^tcp:\S+:80 image$/);
  expect(await inspect("client", "NetworkSettings.Networks.bridge.Links")).toBeNull();
  await node.docker("kill", "db");
  await node.docker("wait", "db");
  expect(await node.docker("exec", "client", "sh", "-c", script)).toBe("");
});

test("with --uts host the kernel has the node's host name, and the container keeps its own", async () => {
  const seen = await run("uts", ["--uts", "host"], "busybox", 'echo "$(hostname) $HOSTNAME"');
  expect(seen).toBe(`${node.name} ${String(await inspect("uts", "Id")).slice(0, 12)}`);
});

describe("inspect", () => {
  beforeAll(async () => {
    const mounts = [
      "--mount",
      "type=volume,dst=/own/,consistency=cached",
      "-v",
      "data:/store",
      "-v",
      "/plain/",
      "--tmpfs",
      "/scratch/",
    ];
    await run(
      "options",
      [...mounts, "-w", "/tmp/", "--log-driver", "none"],
      "localhost/app",
      "true",
    );
    await run("plain", ["--volumes-from", "options"], "busybox", "true");
    await node.init();
    await node.docker(
      "service",
      "create",
      "-d",
      "--no-resolve-image",
      "--name",
      "web",
      "--log-driver",
      "none",
      "localhost/app",
      "sleep",
      "999",
    );
    await node.converged("web", 1);
    task = await node.docker("ps", "-q", "-f", "name=web.1");
  });
  let task = "";
  const modes = (expected: Record<string, string>) =>
    expect.arrayContaining(
      Object.entries(expected).map(([Destination, Mode]) =>
        expect.objectContaining({ Destination, Mode }),
      ),
    );

  test("a service without a log has empty logs", async () => {
    expect(await node.docker("service", "logs", "web")).toBe("");
  });

  test.each([
    ["options", "HostConfig.Mounts", [{ Type: "volume", Target: "/own/", Consistency: "cached" }]],
    ["options", "HostConfig.Tmpfs", { "/scratch/": "" }],
    ["options", "Config.Volumes", { "/store": {}, "/plain/": {} }],
    ["options", "Mounts", modes({ "/own": "z", "/store": "z", "/plain": "" })],
    ["options", "Config.WorkingDir", "/tmp"],
    ["options", "HostsPath", expect.stringMatching(/\/hosts$/)],
    ["plain", "Mounts", modes({ "/store": "" })],
    ["plain", "Config.Env", null],
    ["task", "Config.ExposedPorts", { "53/udp": {}, "80/tcp": {} }],
    ["task", "NetworkSettings.Ports", { "53/udp": null, "80/tcp": null }],
    ["task", "HostConfig.Devices", null],
    ["task", "HostConfig.PortBindings", {}],
  ])("of %s has dockerd's %s", async (name, field, expected) => {
    expect(await inspect(name === "task" ? task : name, field)).toEqual(expected);
  });
});

test("a stopped container is unhealthy and keeps the results of its checks", async () => {
  const check = ["--health-cmd", "echo fine", "--health-interval", "100ms"];
  await node.docker("run", "-d", "--name", "checked", ...check, "busybox", "sleep", "999");
  await node.healthIs("checked", ({ Status }) => Status === "healthy");
  await node.docker("stop", "-t", "0", "checked");
  expect(await inspect("checked", "State.Health")).toMatchObject({
    Status: "unhealthy",
    Log: expect.arrayContaining([expect.objectContaining({ ExitCode: 0, Output: "fine\n" })]),
  });
  expect(await node.docker("ps", "-aq", "-f", "health=healthy")).toBe("");
});

test("a container that shares a network namespace gets its owner's hosts file and domain name", async () => {
  await node.docker(
    "run",
    "-d",
    "--name",
    "owner",
    "--domainname",
    "a.test",
    "busybox",
    "sleep",
    "999",
  );
  await node.docker("run", "--name", "guest", "--network", "container:owner", "busybox", "true");
  expect(await inspect("guest", "HostsPath")).toBe(await inspect("owner", "HostsPath"));
  expect(await inspect("guest", "Config.Domainname")).toBe("a.test");
});

test("a variable without a value does not unset an earlier one in the same request", async () => {
  const file = join(node.folder, "variables");
  await writeFile(file, "STAGE=file\n");
  const options = ["--env-file", file, "-e", "STAGE"];
  expect(await run("repeated", options, "localhost/app", "echo $STAGE")).toBe("file");
  expect(await inspect("repeated", "Config.Env")).toEqual(["STAGE=file", "STAGE"]);
});

test("an export has no entry for the root directory", async () => {
  const archive = join(node.folder, "export.tar");
  await node.docker("export", "-o", archive, "base");
  const entries = (await node.inside("tar", "-tf", archive)).split("\n");
  expect(entries).toContain("app/sub/a");
  expect(entries).not.toContain("./");
});

test("a file as the working directory is refused at create", async () => {
  const { err } = await node.dockerRun(
    "create",
    "--name",
    "refused",
    "-w",
    "/bin/sh",
    "busybox",
    "true",
  );
  expect(err).toContain("Cannot mkdir: /bin/sh is not a directory");
  expect(await node.docker("ps", "-aq", "-f", "name=refused")).toBe("");
});

test("a container without a network shows no published port", async () => {
  await node.docker("run", "-d", "--name", "isolated", "-p", "8080:80", "busybox", "sleep", "999");
  await node.docker("network", "disconnect", "bridge", "isolated");
  expect(await inspect("isolated", "NetworkSettings.Ports")).toEqual({});
});
