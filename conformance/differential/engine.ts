/** One engine under test, in its own namespaces. Both engines get the same host name, resolver and paths. */
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { run, until } from "../../cluster-tests/lib/command.ts";
import { LoneNode } from "../../cluster-tests/lib/lone-node.ts";
import { errorMessage } from "../../src/lib/errors.ts";
import {
  type EngineName,
  isolateRunDirectory,
  startContainerd,
  startDockerd,
  stopDockerd,
} from "../clients/engines.ts";
import { type Facts, factsOf, type Output } from "./facts.ts";
import { fileSetup, images } from "./fixtures.ts";
import { getSharedApiVersion } from "./peer.ts";
import { commandOf, restartDaemon, type Scenario, type Step } from "./scenario.ts";
import { addId, settleContainers, settleServices } from "./settle.ts";

/** These paths exist only in the node's mount namespace, which has its own /run. */
const scratch = "/run/scratch";
const socket = "unix:///run/docker.sock";
const commandSecondsMax = 40;

export interface Observation {
  readonly output: Output;
  readonly facts: Facts;
}

export class Engine {
  readonly #name: EngineName;
  readonly #mode: Scenario["mode"];
  readonly #node: LoneNode;
  /** Placeholders that are valid for all scenarios. */
  readonly #constants = new Map<string, string>();
  #placeholders = new Map<string, string>();

  private constructor(name: EngineName, mode: Scenario["mode"], node: LoneNode) {
    this.#name = name;
    this.#mode = mode;
    this.#node = node;
  }

  static async start(name: EngineName, mode: Scenario["mode"]): Promise<Engine> {
    const engine = new Engine(name, mode, await LoneNode.create("node"));
    try {
      await engine.#prepare();
      return engine;
    } catch (error) {
      await engine.destroy();
      throw error;
    }
  }

  async #prepare(): Promise<void> {
    const node = this.#node;
    const [files, resolver] = [join(node.folder, "scratch"), join(node.folder, "resolv.conf")];
    await mkdir(files);
    await writeFile(resolver, `nameserver ${node.address}\nsearch node.test\n`);
    await isolateRunDirectory(node);
    await node.inside("mount", "--bind", resolver, "/etc/resolv.conf");
    await node.inside("mount", "--bind", "--mkdir", files, scratch);
    await node.inside("mount", "--make-rshared", "/");
    if (this.#name === "dockerd") await startContainerd(node);
    await this.#startDaemon();
    await node.loadBusybox();
    for (const command of Object.values(images)) await this.#must(command);
    for (const image of ["busybox", ...Object.keys(images)]) {
      const { Id } = await node.get<{ Id: string }>(`/images/${image}/json`);
      addId(this.#constants, Id.replace("sha256:", ""), `image ${image}`);
    }
    this.#constants.set(node.dataRoot, "<data root>");
    if (this.#mode === "containers") return;
    await node.init();
    await node.nodesReady(1);
    const { Swarm } = await node.get<{ Swarm: { NodeID: string } }>("/info");
    this.#constants.set(Swarm.NodeID, "<node>");
  }

  async #startDaemon(): Promise<void> {
    if (this.#name === "shoal") return await this.#node.start("-H", socket);
    // Shoal always has live restore. dockerd refuses it in swarm mode.
    const liveRestore = this.#mode === "containers" ? ["--live-restore"] : [];
    await startDockerd(this.#node, ["-H", socket, ...liveRestore]);
  }

  async #restartDaemon(): Promise<Output> {
    await (this.#name === "shoal" ? this.#node.stop() : stopDockerd(this.#node));
    await this.#startDaemon();
    return { code: 0, out: "", err: "" };
  }

  async #shell(command: string): Promise<Output> {
    const environment = [
      ...[`PATH=${process.env["PATH"]}`, "HOME=/run/home", `DOCKER_HOST=${socket}`],
      `API=${getSharedApiVersion()}`,
    ];
    const limit = ["timeout", "-s", "KILL", String(commandSecondsMax)];
    const shell = ["sh", "-c", `cd ${scratch} || exit; umask 022; ${command}`];
    return await run("nsenter", this.#node.enter("env", "-i", ...environment, ...limit, ...shell));
  }

  async #must(command: string): Promise<void> {
    const { code, err } = await this.#shell(command);
    if (code !== 0) throw new Error(`${this.#name}: \`${command}\` exited with ${code}: ${err}`);
  }

  /** Removes everything that the previous scenario created, and creates the files of this one. */
  async reset(scenario: Scenario): Promise<void> {
    await until(`${this.#name} to remove the objects of the previous scenario`, async () => {
      const paths = await this.#leftovers();
      for (const path of paths) await this.#node.call("DELETE", path);
      return paths.length === 0 ? true : null;
    });
    await this.#must(
      [`find ${scratch} -xdev -mindepth 1 -delete`, ...fileSetup(scenario)].join(" && "),
    );
    this.#placeholders = new Map(this.#constants);
  }

  /** Returns the API paths of the objects that scenarios created, in an order in which they can be removed. */
  async #leftovers(): Promise<string[]> {
    const node = this.#node;
    const inSwarm = async (kind: string): Promise<string[]> =>
      this.#mode === "swarm"
        ? (await node.get<{ ID: string }[]>(`/${kind}`)).map(({ ID }) => `/${kind}/${ID}`)
        : [];
    const services = await inSwarm("services");
    if (services.length > 0) return services;
    const containers = await node.get<{ Id: string }[]>("/containers/json?all=1");
    const networks = await node.get<{ Id: string; Name: string }[]>("/networks");
    const { Volumes } = await node.get<{ Volumes: { Name: string }[] | null }>("/volumes");
    const allImages = await node.get<{ Id: string }[]>("/images/json");
    const builtIn = /^(bridge|host|none|ingress|docker_gwbridge)$/;
    return [
      ...containers.map(({ Id }) => `/containers/${Id}?force=1`),
      ...networks.filter(({ Name }) => !builtIn.test(Name)).map(({ Id }) => `/networks/${Id}`),
      ...(Volumes ?? []).map(({ Name }) => `/volumes/${Name}`),
      ...allImages
        .filter(({ Id }) => !this.#constants.has(Id.replace("sha256:", "")))
        .map(({ Id }) => `/images/${Id}?force=1`),
      ...(await inSwarm("secrets")),
      ...(await inSwarm("configs")),
    ];
  }

  /** Returns "stable", "task failed", or the reason why the engine did not reach a stable state. */
  async #settle(): Promise<string> {
    try {
      if (this.#mode === "swarm" && !(await settleServices(this.#node, this.#placeholders)))
        return "task failed";
      await settleContainers(this.#node, this.#placeholders);
      return "stable";
    } catch (error) {
      return `${this.#name}: ${errorMessage(error)}`;
    }
  }

  async perform(step: Step): Promise<Observation> {
    const output =
      step.head === restartDaemon
        ? await this.#restartDaemon()
        : await this.#shell(commandOf(step));
    const state = step.settles ? await this.#settle() : "stable";
    const facts = new Map([...factsOf(step, output, this.#placeholders), ["state", state]]);
    return { output, facts };
  }

  async destroy(): Promise<void> {
    // The kernel cannot kill the processes of a paused container.
    for (const group of this.#node.cgroups().filter((path) => path.includes("/freezer/")))
      await writeFile(join(group, "freezer.state"), "THAWED").catch(() => undefined);

    await this.#node.destroy();
  }
}
