/**
 * Verifies that `docker build` follows its Dockerfile, and that an interrupted build leaves no
 * partial results. Runs against one daemon with the classic builder, the buildx plugin if it is
 * installed, and a BuildKit protocol client.
 */
import { spawn, spawnSync } from "node:child_process";
import { mkdir, mkdtemp, readdir, readFile, symlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { runClientBuild } from "../../src/api/testing/build-client.ts";
import { findProgram, must, type Outcome, run, until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";

let node: LoneNode;

beforeAll(async () => {
  node = await LoneNode.create("build");
  await node.start();
  await node.loadBusybox();
});
afterAll(async () => {
  await node?.destroy();
});

/** Returns the environment that makes the Docker CLI use the classic builder. */
const environment = () => ({ DOCKER_HOST: `unix://${node.socket}`, DOCKER_BUILDKIT: "0" });

/** Creates a build context. A name with a trailing slash is a directory. */
async function contextOf(files: Readonly<Record<string, string>>): Promise<string> {
  const folder = await mkdtemp(join(node.folder, "context-"));
  for (const [name, text] of Object.entries(files)) {
    await mkdir(dirname(join(folder, name)), { recursive: true });
    await writeFile(join(folder, name), text);
  }
  return folder;
}
async function build(
  files: Readonly<Record<string, string>>,
  ...options: readonly string[]
): Promise<Outcome> {
  const folder = await contextOf(files);
  return await run("docker", ["build", ...options, folder], { env: environment() });
}
/** Builds `lines` on top of busybox, and returns the output of the final command, `show`. */
async function shown(lines: string, files: Readonly<Record<string, string>>, show: string) {
  const Dockerfile = `FROM busybox\n${lines}\nCMD ${show}\n`;
  const { code, out, err } = await build({ Dockerfile, ...files }, "-t", "shown");
  expect(code, out + err).toBe(0);
  return await node.docker("run", "--rm", "shown");
}

const files = { "d/one.txt": "1\n", "d/two": "2\n", "top.txt": "top\n" };
test.each([
  ["a directory's content", "COPY d /x", "ls /x", "one.txt\ntwo"],
  ["a pattern", "COPY d/*.txt t* /x/", "ls /x", "one.txt\ntop.txt"],
  ["a target through a link", "RUN mkdir /r && ln -s /r /l\nCOPY d /l/", "ls /r", "one.txt\ntwo"],
  ["a relative target", "WORKDIR /w\nCOPY top.txt n", "cat /w/n", "top"],
  ["without some files", "COPY --exclude=*.txt d /x", "ls /x", "two"],
  ["heredocs", "RUN <<E\necho a > /a\nE\nCOPY <<F /b\nb\nF", "cat /a /b", "a\nb"],
  ["variables", "ARG A=x\nENV B=$A-y\nRUN echo $A $B > /v", "cat /v; echo [$A]", "x x-y\n[]"],
  ["a user", "COPY --chown=33 d /w\nUSER 33:34\nRUN id -u > /w/u", "cat /w/u; id -g", "33\n34"],
  [
    "removed files",
    "COPY d /x\nCOPY d /y\nRUN rm /x/two && rm -r /y && mkdir /y && echo > /y/new",
    "ls /x /y",
    "/x:\none.txt\n\n/y:\nnew",
  ],
  [
    "symbolic modes",
    "COPY --chmod=u=rwX,go=X d /x\nCOPY --chmod=+x top.txt /t",
    "stat -c %a /x/two /t",
    "600\n755",
  ],
  ["a mounted context", "RUN --mount=target=/c cat /c/top.txt > /t", "cat /t; ls -d /c", "top"],
  ["a volume that is written to", "VOLUME /v\nRUN echo kept > /v/f", "cat /v/f", "kept"],
  [
    "a volume on a dangling link",
    "RUN ln -s /srv/d /l\nVOLUME /l",
    "echo a > /l/f; ls /srv/d",
    "f",
  ],
  [
    "a directory through a dangling link",
    "RUN ln -s r/s /l\nWORKDIR /l\nCOPY d .",
    "ls /r/s",
    "one.txt\ntwo",
  ],
  ["an empty command", 'CMD ["false"]\nRUN []', "echo built", "built"],
])(
  "%s",
  async (_name, lines, show, wanted) => {
    expect(await shown(lines, files, `${show} 2>/dev/null; true`)).toBe(wanted);
  },
  60_000,
);

test("the same steps produce the same image", async () => {
  const Dockerfile = `FROM busybox AS used
RUN echo data > /data
FROM busybox
COPY --from=used /data /copied
LABEL a=b`;
  const first = await build({ Dockerfile }, "-q");
  const second = await build({ Dockerfile }, "-q");
  expect(first.out).toMatch(/^sha256:[0-9a-f]{64}\n$/);
  expect(second.out).toBe(first.out);
  const other = await build({ Dockerfile: Dockerfile.replace("a=b", "a=c") });
  expect(other.out.match(/Using cache/g)).toHaveLength(2);
  const alone = await build({ Dockerfile: "FROM busybox\n" }, "-q");
  expect(alone.out.trim()).toBe(await node.docker("image", "inspect", "-f", "{{.Id}}", "busybox"));
});

test("files from an archive keep their owners", async () => {
  const folder = await contextOf({ Dockerfile: "FROM busybox\nADD --chown=9:9 a.tar /x\n", f: "" });
  await must("tar", ["--owner=3", "--group=4", "-C", folder, "-cf", join(folder, "a.tar"), "f"]);
  await must("docker", ["build", "-t", "added", folder], { env: environment() });
  const owners = await node.docker("run", "--rm", "added", "stat", "-c", "%u:%g", "/x", "/x/f");
  expect(owners).toBe("0:0\n3:4");
});

test("ADD refuses a truncated archive, and copies a compressed file that is no archive", async () => {
  const folder = await contextOf({});
  const script = `head -c 300000 /dev/urandom >f; cp f g; tar cf a.tar f g; gzip -k f a.tar
    head -c 3700 a.tar >cut.tar; head -c 200000 a.tar.gz >cut.tgz; head -c 300544 a.tar >open.tar`;
  await must("sh", ["-ec", `cd ${folder}; ${script}`]);
  const add = async (name: string) => {
    await writeFile(join(folder, "Dockerfile"), `FROM busybox\nADD ${name} /o/\nRUN ls /o\n`);
    return await run("docker", ["build", folder], { env: environment() });
  };
  for (const name of ["cut.tar", "cut.tgz"]) {
    expect((await add(name)).err).toContain(`ADD failed: extracting ${name}: unexpected EOF`);
  }
  expect((await add("f.gz")).out).toContain("\nf.gz\n");
  // This archive is complete, except for its end marker.
  expect((await add("open.tar")).out).toContain("\nf\n");
});

test("the classic builder keeps a name that is not UTF-8", async () => {
  const Dockerfile = "FROM busybox\nCOPY data /data\nRUN ls /data/*/ | od -An -tx1\n";
  const folder = await contextOf({ Dockerfile, ".dockerignore": "*.log\n", "data/a.log": "" });
  const directory = Buffer.from(`${folder}/data/m\xe4rz`, "latin1");
  await mkdir(directory);
  await writeFile(Buffer.concat([directory, Buffer.from("/\xe4", "latin1")]), "");
  const { code, out, err } = await run("docker", ["build", folder], { env: environment() });
  expect([code, out], err).toEqual([0, expect.stringMatching(/^ (e4|3f) 0a$/m)]);
});

test("a misspelled stage is reported with the names of the stages", async () => {
  const { err } = await build({
    Dockerfile: "FROM busybox AS build\nFROM busybox\nCOPY --from=biuld /a /",
  });
  expect(err).toContain("biuld is not a stage (build), so it is an image");
});

test("VOLUME may name a file, and an image without a command has none in inspect", async () => {
  const Dockerfile = "FROM scratch\nCOPY top.txt /f\nVOLUME /f\n";
  const { out, err } = await build({ Dockerfile, ...files }, "-q");
  const config = await inspect("{{json .Config.Volumes}} {{json .Config.Cmd}}", out.trim());
  expect(config, err).toBe('{"/f":{}} null');
});

test("a modified file is copied again, but a touched file uses the cache", async () => {
  const Dockerfile = "FROM busybox\nCOPY f /f\n";
  await build({ Dockerfile, f: "1" });
  expect((await build({ Dockerfile, f: "1" })).out).toContain("Using cache");
  expect((await build({ Dockerfile, f: "2" })).out).not.toContain("Using cache");
});

test("an image provides the build cache on a node that did not build it", async () => {
  const files = { Dockerfile: "FROM busybox\nCOPY f /f\nRUN date +%N > /made\n", f: "1" };
  const inline = ["--build-arg", "BUILDKIT_INLINE_CACHE=1"];
  expect((await build(files, "-t", "carried", ...inline)).code).toBe(0);
  const archive = join(node.folder, "carried.tar");
  await node.docker("save", "-o", archive, "carried");
  await node.docker("rmi", "carried");
  await node.docker("builder", "prune", "--all", "--force");
  expect((await build(files)).out).not.toContain("Using cache");
  await node.docker("builder", "prune", "--all", "--force");
  await node.docker("load", "-i", archive);
  const { out } = await build(files, "--cache-from", "carried");
  expect(out.match(/Using cache/g), out).toHaveLength(2);
});

test.each([
  ["RUN exit 7", "The command '/bin/sh -c exit 7' returned a non-zero code: 7", 7],
  ["COPY none /x", "COPY failed: file not found in build context", 1],
  ["COPY ../x /x", "COPY failed: forbidden path outside the build context: ../x", 1],
  ["COPY out/passwd /x", "COPY failed: file not found in build context", 1],
  ["VOLUME $UNSET", "VOLUME specified can not be an empty string", 1],
  ["FROM scratch", "No image was generated", 1],
  ["ENV a", "dockerfile parse error on line 2: ENV must have two arguments", 1],
] as const)(
  "%s is refused, and leaves no container",
  async (line, message, exitCode) => {
    const folder = await contextOf({ Dockerfile: `FROM busybox\n${line}\n` });
    // Symlinks in the context resolve only within the context.
    await symlink("/etc", join(folder, "out"));
    const { code, err } = await run("docker", ["build", "--force-rm", folder], {
      env: environment(),
    });
    expect(err).toContain(message);
    expect(code).toBe(exitCode);
    expect(await node.docker("ps", "-aq")).toBe("");
    expect(await readdir(join(node.dataRoot, "images/tmp"))).toEqual([]);
  },
  60_000,
);

test("the classic builder builds unused stages, and keeps intermediate containers on request", async () => {
  const Dockerfile = "FROM busybox\nRUN echo 1 >/one\nRUN exit 3\nFROM busybox\n";
  const kept = async (...options: readonly string[]) => {
    expect((await build({ Dockerfile }, "--no-cache", ...options)).code).toBe(3);
    const ids = (await node.docker("ps", "-aq")).split("\n");
    const changes = await Promise.all(ids.map((id) => node.docker("diff", id)));
    await node.docker("rm", ...ids);
    return changes;
  };
  expect(await kept()).toEqual([""]);
  expect(await kept("--rm=false")).toEqual(["", "A /one"]);
});

test("a built layer contains only its own files, reports their size, and keeps its digest in an archive", async () => {
  const since = String(Date.now() / 1000);
  const { out } = await build({ Dockerfile: "FROM scratch\nCOPY six /\n", six: "12345\n" }, "-q");
  const id = out.trim();
  expect(await node.docker("history", "--format", "{{.Size}}", id)).toBe("6B");
  const window = ["--since", since, "--until", String(Date.now() / 1000)];
  const filter = ["--filter", "event=create", "--format", "{{.Type}} {{.Actor.ID}}"];
  expect(await node.docker("events", ...window, ...filter)).toBe(`image ${id}`);
  const folder = await contextOf({});
  await node.docker("save", "-o", join(folder, "saved.tar"), id);
  await must("tar", ["-C", folder, "-xf", join(folder, "saved.tar")]);
  const layer = await node.docker("inspect", "-f", "{{index .RootFS.Layers 0}}", id);
  const names = await must("tar", ["-tf", join(folder, "blobs", layer.replace(":", "/"))]);
  expect(names.trim()).toBe("six");
  await node.docker("builder", "prune", "--all", "--force");
  expect(await node.docker("inspect", "-f", "{{.Id}}", id)).toBe(id);
});

test.each(["386", "arm64"])(
  "BuildKit's protocol cross-builds for linux/%s",
  async (target) => {
    const Dockerfile = `# syntax=mirror.example.com/docker/dockerfile:1
FROM --platform=$BUILDPLATFORM busybox AS tools
ARG TARGETARCH
RUN echo $TARGETARCH $(hostname) >/result
FROM busybox AS unused
RUN false
FROM --platform=$BUILDPLATFORM busybox
COPY .npmrc* /optional/
COPY --from=tools /result /
RUN test ! -e /optional && grep "^${target} builder$" /result
`;
    const options = {
      platform: `linux/${target}`,
      "build-arg:BUILDKIT_SANDBOX_HOSTNAME": "builder",
    };
    const { error, values } = await runClientBuild(node.socket, { files: { Dockerfile }, options });
    expect(error).toBeNull();
    const id = values["containerimage.digest"] ?? "";
    expect(await node.docker("inspect", "-f", "{{.Architecture}}", id)).toBe(target);
  },
  60_000,
);

test("a build is canceled when its client disconnects or the daemon stops", async () => {
  const folder = await contextOf({ Dockerfile: "FROM busybox\nRUN echo begun; sleep 600\n" });
  const begin = async () => {
    const client = spawn("docker", ["build", folder], {
      env: { ...process.env, ...environment() },
      stdio: ["ignore", "pipe", "ignore"],
    });
    let said = "";
    client.stdout.on("data", (chunk) => {
      said += String(chunk);
    });
    await until("the command to begin", async () => said.includes("\nbegun") || null);
    return client;
  };
  const clean = async () =>
    ((await node.containerNames()).length === 0 &&
      (await readdir(join(node.dataRoot, "images/tmp"))).length === 0) ||
    null;
  (await begin()).kill("SIGINT");
  await until("the build to be gone", clean);
  const Dockerfile = "FROM busybox\nRUN echo begun; sleep 600\n";
  await runClientBuild(node.socket, { files: { Dockerfile }, disconnectsAt: "begun" });
  await until("the build to be gone", clean);
  await begin();
  await node.stop("KILL");
  await node.start();
  await until("the build to be gone", clean);
  expect(await must("ls", [join(node.dataRoot, "images/tmp")])).toBe("");
}, 120_000);

test("BuildKit's protocol lists no intermediate stages, and shares no step with the classic builder", async () => {
  const Dockerfile = `FROM busybox AS one
RUN echo staged > /staged
FROM busybox
COPY d /d
COPY --from=one /staged /s
RUN --mount=type=secret,id=key test "$(cat /run/secrets/key)" = hid-7c1e && echo done
`;
  const before = await node.docker("images", "-q");
  const made = await runClientBuild(node.socket, {
    files: { Dockerfile, ...files },
    secrets: { key: "hid-7c1e" },
    outputs: [{ type: "moby", attributes: { name: "both:1,both:2" } }],
  });
  expect(made.error).toBeNull();
  expect(made.lines).toContain(
    '[stage-1 4/4] RUN --mount=type=secret,id=key test "$(cat /run/secrets/key)" = hid-7c1e && echo done DONE',
  );
  const shown = (await node.docker("images", "-q")).split("\n");
  expect(shown.filter((id) => !before.includes(id))).toHaveLength(2);
  const classic = await build({ Dockerfile, ...files }, "-q");
  expect(classic.err).toContain("can't open '/run/secrets/key'");
  const { out } = await run("grep", ["-rl", "hid-7c1e", join(node.dataRoot, "layers")]);
  expect(out).toBe("");
});

/** Builds `name` with BuildKit's protocol from a Dockerfile that has only a FROM instruction. */
async function buildAlias(name: string, base: string, options: Record<string, string> = {}) {
  const { error } = await runClientBuild(node.socket, {
    files: { Dockerfile: `FROM ${base}\n` },
    options,
    outputs: [{ type: "moby", attributes: { name } }],
  });
  expect(error).toBeNull();
}
const inspect = (format: string, name: string) =>
  node.docker("image", "inspect", "-f", format, name);

test.each([
  ["an imported image", "import", "-c", "ENV PATH=/bin", "base.tar", "base:1"],
  ["an image of another builder", "load", "-i", "base.tar"],
])(
  "a Dockerfile with only FROM gives %s another name, and changes nothing else",
  async (_name, ...command) => {
    const folder = await contextOf({
      "config.json": JSON.stringify({
        os: "linux",
        architecture: "amd64",
        config: { Env: ["PATH=/bin"] },
        rootfs: { type: "layers", diff_ids: [] },
        history: [{ created_by: "ENV PATH=/bin", empty_layer: true }],
      }),
      "manifest.json": JSON.stringify([
        { Config: "config.json", RepoTags: ["base:1"], Layers: [] },
      ]),
    });
    const listImages = async () => (await node.docker("images", "-aq")).split("\n").sort();
    const before = await listImages();
    await must("tar", [
      "-C",
      folder,
      "-cf",
      join(folder, "base.tar"),
      "config.json",
      "manifest.json",
    ]);
    await node.docker(...command.map((word) => (word === "base.tar" ? join(folder, word) : word)));
    const id = await inspect("{{.Id}}", "base:1");
    await buildAlias("alias:1", "base:1");
    expect(await inspect("{{.Id}} [{{.Parent}}]", "alias:1")).toBe(`${id} []`);
    expect(await node.docker("history", "-q", "--no-trunc", "base:1")).toBe(id);
    expect(await node.docker("rmi", "alias:1", "base:1")).toContain(`Deleted: ${id}`);
    expect(await listImages()).toEqual(before);
  },
  60_000,
);

test("two images that are built from each other have a history, and can be removed", async () => {
  await build({ Dockerfile: "FROM busybox\nENV PATH=/bin\n" }, "-t", "mutual:1");
  const [id = "", parent = "", architecture = ""] = (
    await inspect("{{.Id}} {{.Parent}} {{.Architecture}}", "mutual:1")
  ).split(" ");
  const [own, other] = [`linux/${architecture}`, "linux/s390x"];
  // Another platform changes the image without adding a step, and the next build changes it back.
  await buildAlias("mutual:2", `--platform=${own} mutual:1`, { platform: other });
  await buildAlias("mutual:3", `--platform=${other} mutual:2`, { platform: own });
  expect(await inspect("{{.Parent}}", "mutual:2")).toBe(id);
  expect(await inspect("{{.Id}} {{.Parent}}", "mutual:3")).toBe(`${id} ${parent}`);
  expect(await node.docker("history", "-q", "--no-trunc", "mutual:1")).toBe(`${id}\n${parent}`);
  expect(await node.docker("rmi", "mutual:1", "mutual:2", "mutual:3")).toContain(`Deleted: ${id}`);
});

test("a build accepts other builds, images and directories as named contexts", async () => {
  const first = "FROM busybox\nRUN echo 1 > /one\nENV A=env\n";
  const { definition } = await runClientBuild(node.socket, { files: { Dockerfile: first } });
  const Dockerfile = `FROM base
COPY --from=dir top.txt /top
RUN --mount=from=image,target=/m cat /one /top; echo $A; ls /m/bin/busybox
`;
  const { error, lines } = await runClientBuild(node.socket, {
    files: { Dockerfile, ...files },
    inputs: { "context:base": definition ?? {} },
    options: {
      "context:base": "input:context:base",
      "context:image": "docker-image://busybox",
      "context:dir": "local:dir",
    },
  });
  expect(error).toBeNull();
  expect(lines.join("\n")).toContain("1\ntop\nenv\n/m/bin/busybox");
});

/** `script/setup clients` puts the plugin on PATH, so that `docker build` stays as it is. */
const buildx = (await findProgram("docker-buildx"))
  ? { command: "docker-buildx", args: [] }
  : { command: "docker", args: ["buildx"] };

/**
 * The commands that use BuildKit's client: the buildx plugin, and the Docker CLI before version 23,
 * which has it built in.
 */
const clients = [
  { name: "the buildx plugin", ...buildx, probe: /buildx/ },
  { name: "docker 20.10", command: "/usr/bin/docker", args: [], probe: /version (19|20)\./ },
];
for (const { name, command, args, probe } of clients) {
  // Only the buildx plugin has the commands of some tests.
  const isApplicable = command === buildx.command;
  const found = spawnSync(command, [...args, isApplicable ? "version" : "--version"]);
  const hasClient = found.status === 0 && probe.test(String(found.stdout));
  describe.skipIf(!hasClient)(
    `${name}${hasClient ? "" : " (SKIPPED: it is not installed)"}`,
    () => {
      const builds = async (context: string, ...options: readonly string[]) =>
        await run(command, [...args, "build", "--progress", "plain", ...options, context], {
          env: { DOCKER_HOST: `unix://${node.socket}`, DOCKER_BUILDKIT: "1" },
        });

      test("builds with progress output, options and outputs", async () => {
        const Dockerfile = `FROM busybox
COPY d grüße /d/
RUN --mount=type=secret,id=key cat /run/secrets/key > /k
RUN --network=none echo said
`;
        const folder = await contextOf({ Dockerfile, ...files, grüße: "", secret: "s3" });
        const secret = ["--secret", `id=key,src=${join(folder, "secret")}`];
        const first = await builds(folder, "-t", "by:x", "--label", `by=${name}`, ...secret);
        expect(first.code, first.err).toBe(0);
        expect(first.err).toMatch(/#\d+ \[4\/4\] RUN --network=none echo said\n/);
        expect(first.err).toMatch(/#\d+ \S+ said\n/);
        expect(first.err).toContain("naming to docker.io/library/by:x done");
        expect(await node.docker("run", "--rm", "by:x", "cat", "/k", "/d/two")).toBe("s32");
        const again = await builds(folder, ...secret);
        expect(again.err.match(/CACHED/g), again.err).toHaveLength(4);
        const out = join(folder, "out");
        const exported = await builds(folder, ...secret, "-o", out);
        expect(exported.code, exported.err).toBe(0);
        expect(await readFile(join(out, "d/one.txt"), "utf8")).toBe("1\n");
      }, 120_000);

      test.runIf(isApplicable)(
        "checks a Dockerfile without building it",
        async () => {
          const folder = await contextOf({ Dockerfile: "FROM nowhere\nCMD sleep 1\n" });
          const { code, out, err } = await builds(folder, "--check");
          expect(code).toBe(1);
          expect(out + err).toContain("WARNING: JSONArgsRecommended");
          expect(out + err).toContain("   2 | >>> CMD sleep 1");
        },
        60_000,
      );

      test.runIf(isApplicable)(
        "lists the targets and arguments of a Dockerfile",
        async () => {
          const Dockerfile = "ARG V=1\n# tools is for others\nFROM a:$V AS tools\nFROM tools\n";
          const folder = await contextOf({ Dockerfile });
          const targets = await builds(folder, "--call=targets");
          expect(targets.out, targets.err).toMatch(/tools +is for others\n\(default\)/);
          const outline = await builds(folder, "--call=outline");
          expect(outline.out, outline.err).toMatch(/V +1/);
        },
        60_000,
      );

      test.runIf(isApplicable)(
        "exports its cache to a directory and imports it again",
        async () => {
          const folder = await contextOf({ Dockerfile: "FROM busybox\nRUN date +%N >/made\n" });
          const cache = await contextOf({});
          const first = await builds(folder, "--cache-to", `type=local,dest=${cache}`);
          expect(first.code, first.err).toBe(0);
          await node.docker("builder", "prune", "--all", "--force");
          const again = await builds(folder, "--cache-from", `type=local,src=${cache}`);
          expect(again.err).toMatch(/\[2\/2\] RUN[\s\S]*CACHED/);
          expect(await node.docker("images", "--quiet", "build-cache")).toBe("");
        },
        120_000,
      );

      test("refuses a name that is not UTF-8, and warns about what BuildKit does in silence", async () => {
        const Dockerfile = "FROM busybox\nCOPY --chown=ana --exclude=a.csv data/* /data/\n";
        const folder = await contextOf({ Dockerfile, "data/a.csv": "" });
        const { err } = await builds(folder);
        expect(err).toContain("WARNING: unable to find user ana");
        expect(err).toContain("WARNING: a.csv is copied, because --exclude applies only inside");
        await writeFile(Buffer.from(`${folder}/data/m\xe4rz.csv`, "latin1"), "");
        const refused = await builds(folder);
        expect([refused.code, refused.err]).toEqual([1, expect.stringMatching(/UTF-8/)]);
      }, 60_000);

      test("reports why a build failed", async () => {
        const folder = await contextOf({ Dockerfile: "FROM busybox\n\nRUN exit 7\n" });
        const { code, err } = await builds(folder);
        expect(code).toBe(1);
        const reason = 'process "/bin/sh -c exit 7" did not complete successfully: exit code: 7';
        expect(err).toContain(reason);
        if (isApplicable) expect(err).toContain("   3 | >>> RUN exit 7");
      }, 60_000);
    },
  );
}

test("an image built on a manager runs on every node without a registry", async () => {
  const worker = await LoneNode.create("builder-w", 2, node);
  try {
    await worker.start();
    await node.init();
    const token = await node.docker("swarm", "join-token", "-q", "worker");
    await worker.docker("swarm", "join", "--token", token, `${node.address}:2377`);
    await node.nodesReady(2);
    const Dockerfile =
      "FROM busybox\nCOPY f /f\nRUN echo made > /made\nCMD cat /f /made; sleep 600\n";
    const { code, err } = await build({ Dockerfile, f: "copied\n" }, "-t", "built");
    expect(code, err).toBe(0);
    const service = ["--name", "built", "--mode", "global", "--detach"];
    await node.docker("service", "create", ...service, "built");
    await node.converged("built", 2, { timeoutMs: 60_000 });
    await until("both nodes to tell what they run", async () => {
      const log = await node.docker("service", "logs", "--raw", "built");
      return (log.match(/copied\nmade/g) ?? []).length === 2 || null;
    });
    // Without a digest, the worker asks the manager to resolve the name, and does so again after a
    // rebuild.
    const unpinned = ["--detach", "--no-resolve-image", "--stop-signal=KILL"];
    const flags = ["--name", "loose", "--constraint", "node.role==worker", ...unpinned];
    for (const said of ["first", "second"]) {
      const text = `FROM busybox\nCMD echo ${said}; sleep 600\n`;
      expect((await build({ Dockerfile: text }, "-t", "loose")).code).toBe(0);
      if (said === "first") await node.docker("service", "create", ...flags, "loose");
      else {
        // A worker trusts its last lookup for ten seconds, or until it restarts.
        await worker.stop();
        await worker.start();
        await node.docker("service", "update", "--force", ...unpinned, "loose");
      }
      await until(
        `the worker to say ${said}`,
        async () => (await node.docker("service", "logs", "--raw", "loose")).includes(said) || null,
      );
    }
  } finally {
    await worker.destroy();
  }
}, 180_000);
