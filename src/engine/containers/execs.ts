/** Further programs in running containers: what `docker exec` prepares, starts and asks about. */
import { randomBytes } from "node:crypto";
import type {
  Exec,
  ExecBackend,
  ExecRequest,
  ProgramStream,
  TerminalSize,
} from "../../backend/containers.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import type { NativeExec } from "../../wire/native.ts";
import { type NativeCore, NativeError } from "../native-core.ts";
import { capabilitiesOf, containerCapabilities } from "../oci/capabilities.ts";
import { mergedEnvironment, ociProcess } from "../oci/process.ts";
import type { ContainerUser } from "../oci/user.ts";
import { linkVariables } from "./links.ts";
import { findByReference } from "./lookup.ts";
import type { HostFacts } from "./records.ts";
import { cannotBeRun } from "./start-failure.ts";
import type { ContainerTable } from "./table.ts";

/** Execs that are remembered; beyond, those that do not run are forgotten, oldest first. */
const execsMax = 1_000;
/** Exit codes of a shell for a program that it cannot run, and for one that it does not find. */
const notExecutable = 126;
const notFound = 127;

export interface ExecsOptions {
  readonly native: NativeCore;
  readonly table: ContainerTable;
  readonly host: HostFacts;
  /** Resolves `user` in the container; empty: its own user. */
  readonly userOf: (container: Container, user: string) => Promise<ContainerUser>;
}

export class Execs implements ExecBackend {
  readonly #options: ExecsOptions;
  readonly #execs = new Map<string, Exec>();

  constructor(options: ExecsOptions) {
    this.#options = options;
  }

  async create(reference: string, request: ExecRequest): Promise<string> {
    const { table } = this.#options;
    const container = this.#running(reference);
    if (request.command.length === 0) throw failure("invalid", "No exec command specified");
    if (request.user !== "") await this.#options.userOf(container, request.user);
    this.#makeRoom();
    const id = randomBytes(32).toString("hex");
    this.#execs.set(id, {
      id,
      containerId: container.id,
      request,
      state: "created",
      pid: 0,
      exitCode: null,
    });
    table.publish(container.id, `exec_create: ${request.command.join(" ")}`, { execID: id });
    return id;
  }

  async get(id: string): Promise<Exec> {
    const exec = this.#require(id);
    if (exec.state !== "running") return exec;
    // Its output ends before its event comes: who asks then must hear the code.
    const { execs } = await this.#options.native
      .call("execs", { containerId: exec.containerId })
      .catch(() => ({ execs: [] }));
    const exit = execs.find(({ execId }) => execId === id)?.exit;
    if (exit !== undefined && exit !== null) this.ended(id, exit.exitCode);
    return this.#require(id);
  }

  async start(
    id: string,
    attached: { readonly size: TerminalSize | null } | null,
  ): Promise<ProgramStream | null> {
    const { table } = this.#options;
    const exec = this.#require(id);
    if (exec.state !== "created") {
      const why = exec.state === "running" ? "is already running" : "has already run";
      throw failure("conflict", `Error: Exec command ${id} ${why}`);
    }
    const container = this.#running(exec.containerId);
    this.#change(id, { state: "running" });
    const { request } = exec;
    const process = await this.#processOf(container, request).catch((error: unknown) => {
      // The user may have been removed since the exec was created.
      this.ended(id, notExecutable);
      throw error;
    });
    const call = {
      containerId: container.id,
      execId: id,
      process,
      consoleSize: request.terminal ? (attached?.size ?? request.size) : null,
    };
    table.publish(container.id, `exec_start: ${request.command.join(" ")}`, { execID: id });
    try {
      return await this.#begin(call, request, attached !== null);
    } catch (error) {
      const text = error instanceof NativeError ? error.reason : errorMessage(error);
      const code = cannotBeRun(text) ? notExecutable : notFound;
      this.#change(id, { startFailed: true });
      this.ended(id, code);
      if (!(error instanceof ShoalError) || error.code === "unavailable") throw error;
      throw failure("invalid", `OCI runtime exec failed: ${text}`, error);
    }
  }

  detached(id: string): void {
    const exec = this.#execs.get(id);
    if (exec !== undefined) {
      this.#options.table.publish(exec.containerId, "exec_detach", { execID: id });
    }
  }

  async resize(id: string, size: TerminalSize): Promise<void> {
    const { containerId, state } = this.#require(id);
    if (state !== "running") throw failure("conflict", `exec ${id} is not running`);
    await this.#options.native.call("resize", { containerId, execId: id, ...size });
  }

  /** The core says how it ended. */
  ended(id: string, exitCode: number): void {
    const exec = this.#execs.get(id);
    if (exec === undefined || exec.state === "exited") return;
    this.#change(id, { state: "exited", exitCode, pid: 0 });
    this.#options.table.publish(exec.containerId, "exec_die", {
      execID: id,
      exitCode: String(exitCode),
    });
  }

  /** Ids of those of a container that have not ended. */
  idsOf(containerId: string): readonly string[] {
    return [...this.#execs.values()]
      .filter((exec) => exec.containerId === containerId && exec.state !== "exited")
      .map(({ id }) => id);
  }

  /** The container has ended, and all of these with it. */
  endAll(containerId: string): void {
    for (const id of this.idsOf(containerId)) {
      if (this.#require(id).state === "running") this.ended(id, 137);
    }
  }

  async #begin(
    call: Pick<NativeExec, "containerId" | "execId" | "process" | "consoleSize">,
    { stdin, stdout, stderr, terminal }: ExecRequest,
    attached: boolean,
  ): Promise<ProgramStream | null> {
    const { native } = this.#options;
    if (!attached || !(stdin || stdout || stderr)) {
      const none = { stdin: false, stdout: false, stderr: false };
      const { pid } = await native.call("exec", { ...call, ...none });
      this.#change(call.execId, { pid });
      return null;
    }
    const { value, stream } = await native.stream("exec", { ...call, stdin, stdout, stderr });
    this.#change(call.execId, { pid: value.pid });
    return { terminal, stream };
  }

  async #processOf(container: Container, request: ExecRequest): Promise<NativeExec["process"]> {
    const { host, userOf } = this.#options;
    const { terminal, env, privileged } = request;
    const user = await userOf(container, request.user);
    const { hostname, spec, host: options } = container;
    const linked = linkVariables(container, this.#options.table.containers());
    // An exec runs under its container's profile, even with --privileged. The profile may have been unloaded.
    const { appArmorProfile } = container;
    if (appArmorProfile) await host.appArmorProfile(appArmorProfile);
    return ociProcess({
      appArmorProfile,
      spec: container.spec,
      user,
      args: request.command,
      env: mergedEnvironment([linked, container.env, env], { hostname, home: user.home, terminal }),
      cwd: request.workingDir || container.workingDir,
      terminal,
      capabilities: privileged ? capabilitiesOf(["ALL"], []) : containerCapabilities(spec, options),
      openFilesMax: await host.openFilesMax(),
    });
  }

  #running(reference: string): Container {
    const container = findByReference(this.#options.table.containers(), reference);
    if (container.paused) {
      throw failure(
        "conflict",
        `container ${container.id} is paused, unpause the container before exec`,
      );
    }
    if (container.state === "running") return container;
    throw failure("conflict", `container ${container.id} is not running`);
  }

  #change(id: string, changes: Partial<Exec>): void {
    const exec = this.#execs.get(id);
    // One that was quick has ended before we hear its pid.
    if (exec !== undefined && exec.state !== "exited") this.#execs.set(id, { ...exec, ...changes });
  }

  #require(id: string): Exec {
    const exec = this.#execs.get(id);
    if (exec === undefined) throw failure("not-found", `No such exec instance: ${id}`);
    return exec;
  }

  #makeRoom(): void {
    if (this.#execs.size < execsMax) return;
    const idle = [...this.#execs.values()].find(({ state }) => state !== "running");
    if (idle === undefined) {
      throw failure("unavailable", `${execsMax} execs are running on this node; end some first`);
    }
    this.#execs.delete(idle.id);
  }
}
