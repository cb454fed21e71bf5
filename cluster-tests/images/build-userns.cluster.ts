/** Builds in a user namespace, on a daemon whose `userns-remap` is switched on. */
import { existsSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { runClientBuild } from "../../src/api/testing/build-client.ts";
import { findProgram, must, run } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

let node: LoneNode;
const hasSsh = existsSync("/usr/bin/ssh-add");

const build = (lines: string, name = "built") =>
  runClientBuild(node.socket, {
    files: { Dockerfile: `FROM tools\n${lines}`, note: "note" },
    secrets: { key: "secret" },
    options: { "no-cache": "" },
    outputs: [{ type: "moby", attributes: { name } }],
  });

/** Each mount records the owners that its step sees. */
const steps = `RUN mkdir -m 700 /d && echo stage > /d/f && chown -R 7:8 /d
FROM tools
RUN mkdir -m 1777 /out && cd /out && touch cap suid && chown 5:65535 suid && chmod 4755 suid && /usr/sbin/setcap cap_net_raw+ep cap && rm /bin/vi
RUN --mount=target=/m stat -c '%u %g' /m/note >> /out/seen && chmod 666 /out/seen
RUN --mount=target=/m,rw echo more >> /m/note && touch /m/new
RUN --mount=from=0,target=/m stat -c '%u %g %a' /m /m/d >> /out/seen && cp -a /m/d /out/
RUN --mount=from=0,source=/d/f,target=/f stat -c '%u %g' /f >> /out/seen
RUN --mount=from=0,source=/d,target=/m,rw rm /m/f && stat -c '%u %g %a' /m >> /out/seen
RUN --mount=type=tmpfs,target=/m touch /m/f && stat -c '%u %g' /m >> /out/seen
RUN --mount=type=secret,id=key cat /run/secrets/key >> /out/seen
USER 7:8
RUN --mount=type=secret,id=key,uid=7 cat /run/secrets/key >> /out/seen
RUN --mount=type=cache,target=/m,uid=7,mode=0700 touch /m/f && stat -c '%u %g' /m /m/f >> /out/seen
RUN <<END
#!/bin/sh
touch /out/script && cat /proc/self/uid_map
END`;

beforeAll(async () => {
  node = await LoneNode.create("build-userns");
  await node.isolateAccounts();
  await node.inside("sh", "-c", "echo other:100000:65536 | tee /etc/subuid > /etc/subgid");
  await node.start();
  const archive = await node.loadBusybox();
  const tools = `/usr/sbin/setcap /usr/sbin/getcap /usr/bin/tar ${hasSsh ? "/usr/bin/ssh-add" : ""}`;
  const script = `tar -cf high.tar --owner=:70000 -C /etc passwd
    tar -rhf "$0" high.tar ${tools} $(ldd ${tools} | grep -o '/[^ ]*\\.so[^ ]*' | sort -u)`;
  await must("sh", ["-ec", `cd ${node.folder}; ${script}`, archive]);
  await node.docker("import", archive, "tools");
  expect((await build(steps, "plain")).error).toBeNull();
  await node.stop();
});
afterAll(() => node?.destroy());

test("a wrong setting changes no file, and default creates dockremap", async () => {
  const listFiles = () => node.inside("find", node.dataRoot, "-printf", "%p %C@\n");
  const before = await listFiles();
  expect(await node.tryStart("--userns-remap=daemon")).toBe(false);
  expect(node.output).toContain('no subuid ranges found for user "daemon"');
  expect(await listFiles()).toBe(before);
  // The kernel cannot map ramfs.
  const { dataRoot } = node;
  await node.inside("mount", "-t", "ramfs", "ramfs", dataRoot);
  expect(await node.tryStart("--userns-remap=default")).toBe(false);
  expect(node.output).toContain("cannot run containers in a user namespace");
  expect(await node.inside("ls", "-A", dataRoot)).toBe("");
  await node.inside("umount", "--lazy", dataRoot);
  await node.start("--userns-remap=default");
  expect(await node.inside("cat", "/etc/subgid")).toContain("dockremap:165536:65536");
  expect(await node.docker("info", "-f", "{{.SecurityOptions}}")).toContain("name=userns");
});

test("the image has the same owners and capabilities, and all mounts work", async () => {
  const { error, lines } = await build(steps, "mapped");
  expect(error, lines.join("\n")).toBeNull();
  expect(lines.join("\n")).toMatch(/0 +165536 +65536/);
  const script =
    "stat -c '%n %u %g %a' /* /out/* /out/d/f /bin/v*; /usr/sbin/getcap -n /out/cap; cat /out/seen";
  const show = (image: string) =>
    node.docker("run", "--rm", "--userns=host", "--network=none", image, "sh", "-c", script);
  const expected = await show("plain");
  expect(expected).toContain("/out/cap cap_net_raw=ep\n");
  expect(await show("mapped")).toBe(expected);
});

test("a step that fails on a high ID gets advice that works", async () => {
  const { error } = await build("RUN /usr/bin/tar -xf /high.tar");
  const advice = /IDs 0 to 65535.*"(tar [^"]*)"/.exec(error ?? "")?.[1];
  expect((await build(`RUN /usr/bin/${advice} -xf /high.tar`)).error, `${error}`).toBeNull();
  expect((await build("RUN chown 70000 /high.tar")).error).toContain("IDs 0 to 65535");
  expect((await build("USER 70000\nRUN true")).error).toMatch(/user namespace.*change the step/);
});

/** The Docker CLI before version 23 has BuildKit's client built in. */
const client = (await findProgram("docker-buildx")) || "/usr/bin/docker";
const hasClient =
  client.endsWith("buildx") ||
  (existsSync(client) && /version (19|20)\./.test(await must(client, ["--version"])));
test.skipIf(!hasClient || !hasSsh)(
  "a step reaches the SSH agent (needs ssh and a BuildKit client)",
  async () => {
    const [context, key] = [join(node.folder, "context"), join(node.folder, "key")];
    await mkdir(context);
    const text = "FROM tools\nUSER nobody\nRUN --mount=type=ssh,uid=65534 /usr/bin/ssh-add -l";
    await writeFile(join(context, "Dockerfile"), text);
    await must("ssh-keygen", ["-t", "ecdsa", "-m", "PEM", "-N", "", "-f", key]);
    const { err } = await run(
      client,
      ["build", "--progress=plain", `--ssh=default=${key}`, context],
      {
        env: { DOCKER_HOST: `unix://${node.socket}`, DOCKER_BUILDKIT: "1" },
      },
    );
    expect(err).toContain("(ECDSA)");
  },
);
