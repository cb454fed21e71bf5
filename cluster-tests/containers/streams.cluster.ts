/**
 * Verifies that exec, attach and log streams close when dockerd's do, and lose no data. Uses one
 * node, the Docker CLI and raw requests.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { connect } from "node:net";
import { createInterface } from "node:readline";
import { text } from "node:stream/consumers";
import { afterAll, beforeAll, expect, test } from "vitest";
import { must, until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

let node: LoneNode;
const isolated = ["--network", "none"];

beforeAll(async () => {
  node = await LoneNode.create("streams");
  await node.start();
  await node.loadBusybox();
  await node.docker("run", "-d", ...isolated, "--name", "box", "busybox", "sleep", "1d");
});
afterAll(async () => {
  await node?.destroy();
});

test("an exec with empty input exits", async () => {
  for (let round = 0; round < 5; round++) {
    expect(await node.docker("exec", "-i", "box", "sh", "-c", "cat; echo end")).toBe("end");
  }
});

test("large streams arrive complete in both directions, with the exit code", async () => {
  const file = `${node.socket}.data`;
  const docker = `docker -H unix://${node.socket}`;
  const script = `
    head -c 20M /dev/urandom >${file}
    ${docker} exec -i box cat <${file} | cmp - ${file} && echo exec
    ${docker} run -i --rm --network none --log-driver none busybox sh -c 'cat; exit 7' <${file} | cmp - ${file} && echo run \${PIPESTATUS[0]}
    yes | ${docker} exec -i box head -c 20000000 2>/dev/null | wc -c
    ${docker} exec -t box head -c 5000000 /dev/zero | wc -c
    rm ${file}`;
  expect(await must("bash", ["-c", script])).toBe("exec\nrun 7\n20000000\n5000000");
});

test("the exit code is recorded when an attached stream ends", async () => {
  for (let round = 0; round < 5; round++) {
    const id = await node.docker("create", "busybox", "sh", "-c", "exit 7");
    const socket = connect(node.socket);
    const path = `/containers/${id}/attach?stream=1&stdout=1&stderr=1`;
    socket.write(`POST ${path} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n`);
    await once(socket, "data");
    const started = node.call("POST", `/containers/${id}/start`);
    await once(socket.resume(), "end");
    expect(await node.get(`/containers/${id}/json`)).toMatchObject({
      State: { Status: "exited", ExitCode: 7 },
    });
    await started;
  }
});

test("other clients can attach to a container after one client's input ends", async () => {
  await node.docker("run", "-di", ...isolated, "--name", "shared", "busybox", "cat");
  const socket = connect({ path: node.socket, allowHalfOpen: true });
  const path = "/containers/shared/attach?stream=1&stdin=1&stdout=1";
  socket.end(`POST ${path} HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n`);
  await once(socket.resume(), "end");
  expect(await node.docker("inspect", "-f", "{{.State.Status}}", "shared")).toBe("running");
});

test("logs -f follows to the last line when the only file is replaced", async () => {
  // A file holds 13 lines. Each line waits for the reader, which could otherwise miss a whole file.
  const script = "for i in $(seq 39); do echo line $i; read next; done; echo line 40";
  const limit = ["--log-opt", "max-size=1k"];
  const id = await node.docker("run", "-di", ...isolated, ...limit, "busybox", "sh", "-c", script);
  const input = connect(node.socket);
  input.write(`POST /containers/${id}/attach?stream=1&stdin=1 HTTP/1.1\r\nHost: x\r\n\r\n`);
  await once(input, "data");
  const reader = spawn("docker", ["-H", `unix://${node.socket}`, "logs", "-f", id]);
  const lines: string[] = [];
  for await (const line of createInterface({ input: reader.stdout })) {
    if (lines.push(line) < 40) input.write("\n");
  }
  input.destroy();
  expect(lines).toEqual(Array.from({ length: 40 }, (_, index) => `line ${index + 1}`));
});

test("logs -f of a container that never ran returns immediately", async () => {
  expect(await node.docker("logs", "-f", await node.docker("create", "busybox", "true"))).toBe("");
});

test("tag, labels and env are written to each line of the log file", async () => {
  const options = ["tag={{.Name}}", "labels=stage", "env=A"].flatMap((one) => ["--log-opt", one]);
  const named = ["--name", "tagged", "--label", "stage=prod", "-e", 'A=a"<b'];
  await node.docker("run", ...isolated, ...named, ...options, "busybox", "echo", "hi");
  const path = await node.docker("inspect", "-f", "{{.LogPath}}", "tagged");
  expect(JSON.parse(await readFile(path, "utf8"))).toMatchObject({
    log: "hi\n",
    attrs: { A: 'a"<b', stage: "prod", tag: "tagged" },
  });
});

test("an attach without an upgrade takes over the connection", async () => {
  await node.docker("run", "-di", ...isolated, "--name", "plain", "busybox", "cat");
  const socket = connect({ path: node.socket, allowHalfOpen: true });
  socket.write(
    "POST /containers/plain/attach?stream=1&stdin=1&stdout=1 HTTP/1.1\r\nHost: x\r\n\r\n",
  );
  expect(String((await once(socket, "data"))[0])).toMatch(/^HTTP\/1.1 200 OK\r\n/);
  socket.write("hello\n");
  expect(String((await once(socket, "data"))[0])).toMatch(/hello\n$/);
  socket.destroy();
});

test("a terminal's output goes only to clients that ask for stdout", async () => {
  await node.docker("run", "-dit", ...isolated, "--name", "tty", "busybox", "head", "-n1");
  const socket = connect({ path: node.socket });
  socket.write("POST /containers/tty/attach?stream=1&stdin=1&stderr=1 HTTP/1.1\r\nHost: x\r\n\r\n");
  await once(socket, "data");
  socket.write("typed\n");
  expect(await text(socket)).toBe("");
  expect(await node.docker("logs", "tty")).toContain("typed");
});

test("a detached exec is answered with the server's headers, and keeps its PID", async () => {
  const curl = ["-s", "--unix-socket", node.socket, "-H", "Content-Type: application/json"];
  const created = await must("curl", [...curl, "-d", '{"Cmd":["true"]}', "x/containers/box/exec"]);
  const path = `/exec/${JSON.parse(created).Id}`;
  const reply = await must("curl", [...curl, "-i", "-d", '{"Detach":true}', `x${path}/start`]);
  expect(reply).toMatch(/^server: Shoal/im);
  const ended = await until("the end of the exec", async () => {
    const exec = (await node.get(`${path}/json`)) as { ExitCode: number | null; Pid: number };
    return exec.ExitCode === null ? null : exec;
  });
  expect(ended.Pid).toBeGreaterThan(0);
});

test("with cgroup v1, stats has each CPU, and a container without an OOM killer reports oom", async () => {
  const isV1 = (await node.docker("info", "-f", "{{.CgroupVersion}}")) === "1";
  const stats = await node.get("/containers/box/stats?stream=0&one-shot=1");
  expect(JSON.stringify(stats).includes('"percpu_usage":[')).toBe(isV1);
  const flags = ["-d", ...isolated, "--name", "full", "-m", "10m", "--memory-swap", "10m"];
  const script = "x=a; while :; do x=$x$x; done";
  await node.docker("run", ...flags, "--oom-kill-disable", "busybox", "sh", "-c", script);
  const events = () => node.docker("events", "--until", "0s", "-f", "event=oom");
  expect(await until("the event", async () => (await events()) || null)).toContain("name=full");
  await node.docker("rm", "-f", "full");
});

test("inspect returns what the client sent, so that a declarative client sees no drift", async () => {
  const Config = {
    Image: "docker.io/library/busybox:latest",
    Cmd: ["sleep", "1d"],
    Env: ["B=1", "A=2"],
    WorkingDir: "/srv",
    Shell: ["/bin/sh", "-ec"],
    StopSignal: "9",
    Volumes: { "/anon:rw": {}, "/covered": {} },
  };
  const HostConfig = {
    PortBindings: {
      "80/tcp": [{ HostIp: "0.0.0.0", HostPort: "8091" }],
      "81/udp": [{ HostIp: "", HostPort: "0" }],
    },
    Binds: ["covered:/covered:rw"],
    Mounts: [
      {
        Type: "bind",
        Source: "/usr/share",
        Target: "/host/",
        ReadOnly: true,
        BindOptions: { Propagation: "rprivate", ReadOnlyForceRecursive: true },
      },
    ],
    Tmpfs: { "/scratch/": "size=1m,rw" },
    ExtraHosts: ["a=192.0.2.1", "b:[2001:DB8::1]"],
    Dns: ["192.0.2.53"],
    CapAdd: ["net_admin", "CAP_CHOWN"],
    CapDrop: ["mknod"],
    Devices: [{ PathOnHost: "/dev/null", PathInContainer: "/dev/n", CgroupPermissions: "" }],
    SecurityOpt: ["no-new-privileges:true"],
    Ulimits: [{ Name: "nofile", Soft: 100, Hard: 200 }],
    ContainerIDFile: "/tmp/id",
  };
  for (const NetworkMode of ["bridge", "host"]) {
    const request = { ...Config, HostConfig: { ...HostConfig, NetworkMode } };
    const created = await node.call("POST", `/containers/create?name=${NetworkMode}ed`, request);
    expect(created.status, created.text).toBe(201);
    expect(await node.get(`/containers/${NetworkMode}ed/json`)).toMatchObject({
      Config: { ...Config, Env: expect.arrayContaining(Config.Env) },
      HostConfig: request.HostConfig,
      Mounts: expect.arrayContaining([expect.objectContaining({ Destination: "/anon:rw" })]),
    });
  }
});

test("a commit change may have several lines", async () => {
  const image = await node.docker("commit", "-c", 'CMD ["true"]\nLABEL a=b', "box");
  expect(await node.docker("inspect", "-f", "{{.Config.Cmd}} {{.Config.Labels}}", image)).toBe(
    "[true] map[a:b]",
  );
});
