/** A node of Shoal or of Docker that builds cases, with its base images and servers. */
import { chmod, link, lutimes, mkdir, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { must, run, until } from "../../cluster-tests/lib/command.ts";
import { LoneNode } from "../../cluster-tests/lib/lone-node.ts";
import { busyboxTar } from "../../cluster-tests/lib/swarm.ts";
import {
  type EngineName,
  isolateRunDirectory,
  startContainerd,
  startDockerd,
} from "../clients/engines.ts";
import {
  archivedFiles,
  archives,
  baseImages,
  baseScript,
  commonFiles,
  commonModes,
  type DockerfileCase,
  getDockerfile,
  servedFiles,
  server,
} from "./case.ts";
import { type BuildResult, describeImage, type ImageDescription, listChanges } from "./describe.ts";

const buildMsMax = 120_000;
/** The time of all files of a context, in seconds. */
const fileTime = 1_000_000_000;
const commitEnvironment = Object.fromEntries(
  ["AUTHOR", "COMMITTER"].flatMap((role) => [
    [`GIT_${role}_NAME`, "A. Person"],
    [`GIT_${role}_EMAIL`, "a@shoal.test"],
    [`GIT_${role}_DATE`, `@${fileTime} +0000`],
  ]),
);

export class BuildEngine {
  readonly node: LoneNode;
  #base: ImageDescription = { settings: [], files: new Map() };
  #buildCount = 0;

  private constructor(node: LoneNode) {
    this.node = node;
  }

  /** Call `node.destroy` on the result to remove it. */
  static async start(name: EngineName): Promise<BuildEngine> {
    const node = await LoneNode.create(name);
    const engine = new BuildEngine(node);
    try {
      await node.inside("mount", "--make-rshared", "/");
      if (name === "shoal") await node.start();
      else {
        await isolateRunDirectory(node);
        await startContainerd(node);
        // It is the default of Docker 29, and only it honors `COPY --link`.
        await startDockerd(node, [], "containerd");
      }
      await engine.#startServers();
      await engine.#addBaseImages();
      return engine;
    } catch (error) {
      await node.destroy();
      throw error;
    }
  }

  async build(one: DockerfileCase): Promise<BuildResult> {
    const tag = `built:${this.#buildCount++}`;
    const error = await this.#tryBuild(one, tag);
    if (error !== null) return { error };
    const lines = listChanges(await this.#describe(tag), this.#base);
    await this.node.call("DELETE", `/images/${tag}?noprune=1`, undefined, { raw: true });
    return { lines };
  }

  async #tryBuild(one: DockerfileCase, tag: string): Promise<string | null> {
    const context = join(this.node.folder, tag.replace(":", "-"));
    const files = { ...commonFiles, ...one.files, Dockerfile: getDockerfile(one) };
    await this.#writeFiles(context, files, { ...commonModes, ...one.modes });
    const flags = (one.flags ?? []).map((flag) => flag.replace("CONTEXT", context));
    const env = {
      ...this.node.dockerEnvironment,
      DOCKER_BUILDKIT: one.isClassic ? "0" : "1",
      BUILDKIT_PROGRESS: "plain",
      BUILDX_NO_DEFAULT_ATTESTATIONS: "1",
      BUILDX_GIT_INFO: "0",
    };
    const { code, out, err } = await run(
      one.isClassic ? "docker" : "docker-buildx",
      ["build", "-t", tag, ...flags, context],
      { env, timeoutMs: buildMsMax },
    );
    await rm(context, { recursive: true });
    if (code === 0) return null;
    if (code !== 1 && !one.isClassic) throw new Error(`${one.name}: exit code ${code}\n${err}`);
    const lines = `${out}${err}`.trim().split("\n");
    const line = lines.findLast((text) => text.startsWith("ERROR: ")) ?? lines.at(-1) ?? "";
    return line.replace(/^ERROR: (failed to (build|solve): )*/, "").replace(/ref \S+: /, "");
  }

  async #describe(tag: string): Promise<ImageDescription> {
    const path = join(this.node.folder, `${tag}.tar`);
    const url = `http://engine/images/${tag}/get`;
    await must("curl", [
      "-sSf",
      "--noproxy",
      "*",
      "--unix-socket",
      this.node.socket,
      "-o",
      path,
      url,
    ]);
    const saved = await readFile(path);
    await rm(path);
    return await describeImage(saved);
  }

  async #addBaseImages(): Promise<void> {
    const root = join(this.node.folder, "root");
    const tar = await busyboxTar(this.node.folder);
    await mkdir(root);
    await must("sh", ["-ec", `tar -xf ${tar}\n${baseScript}\ntar -cf ${tar} .`], { cwd: root });
    await this.node.docker("import", tar, "busybox");
    this.#base = await this.#describe("busybox");
    for (const [name, text] of Object.entries(baseImages)) {
      const error = await this.#tryBuild({ name, text }, name);
      if (error !== null) throw new Error(`building the image ${name}: ${error}`);
    }
  }

  async #startServers(): Promise<void> {
    const { folder } = this.node;
    const [packed, served] = [join(folder, "packed"), join(folder, "served")];
    await this.#writeFiles(packed, archivedFiles, { tmp: 0o750, "one.txt": 0o640 });
    await this.#writeFiles(served, servedFiles, {});
    const fixed = ["--owner=3:3", "--group=4:4", "--mtime=@1", "--sort=name", "-C", packed];
    for (const [name, args] of Object.entries(archives)) {
      await must("tar", ["-caf", join(served, name), ...fixed, ...args]);
      await lutimes(join(served, name), fileTime, fileTime);
    }
    const project = join(folder, "git/project.git");
    await this.#writeFiles(project, { "a.txt": "committed\n", "sub/b.txt": "below\n" }, {});
    const commit = "git init -q -b main && git add . && git commit -q -m first && git tag v1";
    await must("sh", ["-c", commit], { cwd: project, env: commitEnvironment });
    const { host } = new URL(server);
    const git = `git daemon --detach --export-all --listen=127.0.0.1 --base-path=${folder}/git`;
    await this.node.inside("sh", "-c", `busybox httpd -p ${host} -h ${served} && ${git}`);
    await until("the Git server", () =>
      this.node.inside("git", "ls-remote", "git://127.0.0.1/project.git"),
    );
  }

  async #writeFiles(
    folder: string,
    files: Readonly<Record<string, string | null>>,
    modes: Readonly<Record<string, number>>,
  ): Promise<void> {
    const written = new Set<string>();
    for (const [name, text] of Object.entries(files)) {
      if (text === null) continue;
      const path = join(folder, name);
      await mkdir(name.endsWith("/") ? path : dirname(path), { recursive: true });
      if (text.startsWith("->")) await symlink(text.slice(2), path);
      else if (text.startsWith("=>")) await link(join(folder, text.slice(2)), path);
      else if (text.startsWith("@"))
        await writeFile(path, await readFile(join(this.node.folder, "served", text.slice(1))));
      else if (!name.endsWith("/")) await writeFile(path, text);
      await lutimes(path, fileTime, fileTime);
      for (let part = name; part !== "."; part = dirname(part)) written.add(part);
    }
    for (const [name, mode] of Object.entries(modes))
      if (written.has(name)) await chmod(join(folder, name), mode);
  }
}
