/** Creates, starts and inspects exec processes in running containers (`docker exec`). */

import { randomBytes } from "node:crypto";
import type {
  Exec,
  ExecBackend,
  ExecClient,
  ExecRequest,
  ProcessStream,
  TerminalSize,
} from "../../backend/containers.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import { getHostConfig } from "../../model/task-options.ts";
import type { NativeExec } from "../../wire/native.ts";
import { type NativeCore, NativeError } from "../../wire/native-core.ts";
import { containerCapabilities, resolveCapabilities } from "../oci/capabilities.ts";
import { mergedEnvironment, ociProcess } from "../oci/process.ts";
import type { ContainerUser } from "../oci/user.ts";
import { requireMappedUser } from "../user-namespaces/conflicts.ts";
import { linkVariables } from "./links.ts";
import { findByReference } from "./lookup.ts";
import type { ContainerRecords, HostFacts } from "./records.ts";
import { isNotExecutableError } from "./start-failure.ts";
import type { ContainerTable } from "./table.ts";

/**
 * The maximum number of execs to keep. At the limit, the oldest exec that is not running is
 * discarded.
 */
const execsMax = 1_000;
/**
 * The shell's exit codes for a command that is not executable and for a command that is not found.
 */
const notExecutableExitCode = 126;
const notFoundExitCode = 127;

export interface ExecsOptions {
  readonly native: NativeCore;
  readonly table: ContainerTable;
  readonly host: HostFacts;
  readonly records: Pick<ContainerRecords, "readSecretEnv">;
  /** Resolves `user` in the container. An empty string selects the container's own user. */
  readonly resolveUser: (container: Container, user: string) => Promise<ContainerUser>;
}

export class Execs implements ExecBackend {
  readonly #options: ExecsOptions;
  readonly #execs = new Map<string, Exec>();

  constructor(options: ExecsOptions) {
    this.#options = options;
  }

  async create(reference: string, request: ExecRequest): Promise<string> {
    const { table } = this.#options;
    const container = this.#findRunningContainer(reference);
    if (request.command.length === 0) throw failure("invalid", "No exec command specified");
    if (request.user !== "") await this.#options.resolveUser(container, request.user);
    this.#evictIfFull();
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
    // The output closes before the exit event arrives. Query the core so that a client that
    // inspects the exec in between gets the exit code.
    const { execs } = await this.#options.native
      .call("execs", { containerId: exec.containerId })
      .catch(() => ({ execs: [] }));
    const exit = execs.find(({ execId }) => execId === id)?.exit;
    if (exit !== undefined && exit !== null) this.recordExit(id, exit.exitCode);
    return this.#require(id);
  }

  async start(id: string, attached: ExecClient | null): Promise<ProcessStream | null> {
    const { table } = this.#options;
    const exec = this.#require(id);
    if (exec.state !== "created") {
      const reason = exec.state === "running" ? "is already running" : "has already run";
      throw failure("conflict", `Error: Exec command ${id} ${reason}`);
    }
    const container = this.#findRunningContainer(exec.containerId);
    this.#update(id, { state: "running" });
    const { request } = exec;
    const process = await this.#buildProcess(container, request).catch((error: unknown) => {
      // The user may have been removed since the exec was created.
      this.recordExit(id, notExecutableExitCode);
      throw error;
    });
    const params = {
      containerId: container.id,
      execId: id,
      process,
      consoleSize: request.terminal ? (attached?.size ?? request.size) : null,
      ...(attached?.endsWithClient && { endsWithClient: true }),
    };
    table.publish(container.id, `exec_start: ${request.command.join(" ")}`, { execID: id });
    try {
      return await this.#spawn(params, request, attached !== null);
    } catch (error) {
      const reason = error instanceof NativeError ? error.reason : errorMessage(error);
      const code = isNotExecutableError(reason) ? notExecutableExitCode : notFoundExitCode;
      this.#update(id, { startFailed: true });
      this.recordExit(id, code);
      if (!(error instanceof ShoalError) || error.code === "unavailable") throw error;
      throw failure("invalid", `OCI runtime exec failed: ${reason}`, error);
    }
  }

  publishDetach(id: string): void {
    const exec = this.#execs.get(id);
    if (exec !== undefined) {
      this.#options.table.publish(exec.containerId, "exec_detach", { execID: id });
    }
  }

  async resize(id: string, size: TerminalSize): Promise<void> {
    const { containerId, state, request } = this.#require(id);
    if (state !== "running") throw failure("conflict", `exec ${id} is not running`);
    // As in dockerd, this is not an error, because web consoles resize every process.
    if (!request.terminal) return;
    await this.#options.native.call("resize", { containerId, execId: id, ...size });
  }

  /** Records the exit of an exec and publishes `exec_die`. */
  recordExit(id: string, exitCode: number): void {
    const exec = this.#execs.get(id);
    if (exec === undefined || exec.state === "exited") return;
    this.#update(id, { state: "exited", exitCode });
    this.#options.table.publish(exec.containerId, "exec_die", {
      execID: id,
      exitCode: String(exitCode),
    });
  }

  /** Returns the IDs of the container's execs that have not exited. */
  activeIds(containerId: string): readonly string[] {
    return [...this.#execs.values()]
      .filter((exec) => exec.containerId === containerId && exec.state !== "exited")
      .map(({ id }) => id);
  }

  hasRunning(containerId: string): boolean {
    return this.activeIds(containerId).some((id) => this.#execs.get(id)?.state !== "created");
  }

  /** Marks the running execs of a container as killed after the container has exited. */
  markAllKilled(containerId: string): void {
    for (const id of this.activeIds(containerId)) {
      if (this.#require(id).state === "running") this.recordExit(id, 137);
    }
  }

  async #spawn(
    params: Pick<
      NativeExec,
      "containerId" | "execId" | "process" | "consoleSize" | "endsWithClient"
    >,
    { stdin, stdout, stderr, terminal }: ExecRequest,
    attached: boolean,
  ): Promise<ProcessStream | null> {
    const { native } = this.#options;
    if (!attached || !(stdin || stdout || stderr)) {
      const noStreams = { stdin: false, stdout: false, stderr: false };
      const { pid } = await native.call("exec", { ...params, ...noStreams });
      this.#update(params.execId, { pid });
      return null;
    }
    const { value, stream } = await native.stream("exec", { ...params, stdin, stdout, stderr });
    this.#update(params.execId, { pid: value.pid });
    return { terminal, stream };
  }

  async #buildProcess(container: Container, request: ExecRequest): Promise<NativeExec["process"]> {
    const { host, records, resolveUser } = this.#options;
    const { terminal, env, privileged } = request;
    const user = await resolveUser(container, request.user);
    requireMappedUser(container, user);
    const { hostname, spec } = container;
    const linkEnv = linkVariables(container, this.#options.table.containers());
    const secretEnv = await records.readSecretEnv(container.id);
    // An exec runs under its container's AppArmor profile, even with --privileged. Check the
    // profile again, because it may have been unloaded since the container started.
    const { appArmorProfile } = container;
    if (appArmorProfile) await host.appArmorProfile(appArmorProfile);
    return ociProcess({
      appArmorProfile,
      selinuxLabel: container.selinuxLabels?.process,
      spec: container.spec,
      user,
      args: request.command,
      env: mergedEnvironment([linkEnv, container.env, secretEnv, env], {
        hostname,
        home: user.home,
        terminal,
      }),
      cwd: request.workingDir || container.workingDir,
      terminal,
      capabilities: privileged
        ? resolveCapabilities(["ALL"], [])
        : containerCapabilities(spec, getHostConfig(container)),
      openFilesMax: await host.openFilesMax(),
    });
  }

  #findRunningContainer(reference: string): Container {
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

  #update(id: string, changes: Partial<Exec>): void {
    const exec = this.#execs.get(id);
    if (exec !== undefined) this.#execs.set(id, { ...exec, ...changes });
  }

  #require(id: string): Exec {
    const exec = this.#execs.get(id);
    if (exec === undefined) throw failure("not-found", `No such exec instance: ${id}`);
    return exec;
  }

  #evictIfFull(): void {
    if (this.#execs.size < execsMax) return;
    const idle = [...this.#execs.values()].find(({ state }) => state !== "running");
    if (idle === undefined) {
      throw failure(
        "unavailable",
        `${execsMax} execs are already running on this node; wait for some to exit and try again`,
      );
    }
    this.#execs.delete(idle.id);
  }
}
