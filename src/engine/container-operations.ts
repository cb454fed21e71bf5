/** Operations of users on containers, in docker's words. Tasks are run through the engine itself. */

import type {
  AttachRequest,
  ContainerControl,
  ContainerEnd,
  ContainerUsage,
  CreateRequest,
  NetworkName,
  ProgramStream,
  ResourceChange,
  StopRequest,
  TerminalSize,
} from "../backend/containers.ts";
import { errorMessage, failure, ShoalError } from "../lib/errors.ts";
import { signalName, signalNumber } from "../lib/signals.ts";
import type { Container } from "../model/container.ts";
import type { EndpointConfig } from "../model/host-config.ts";
import type { ContainerCreator } from "./containers/creator.ts";
import type { ContainerEndpoints } from "./containers/endpoints.ts";
import { withPossibleLimits } from "./containers/kernel-limits.ts";
import { findByReference } from "./containers/lookup.ts";
import { checkName, checkNameIsFree } from "./containers/names.ts";
import type { PendingAttachments } from "./containers/pending-attachments.ts";
import type { ContainerRecords, HostFacts } from "./containers/records.ts";
import { resourceUpdateOf } from "./containers/resource-update.ts";
import type { ContainerTable, Entry } from "./containers/table.ts";
import { checkNanoCpus, supportedChange } from "./containers/unsupported-limits.ts";
import type { UserContainers } from "./containers/user-containers.ts";
import { isNative, type NativeCore } from "./native-core.ts";

/** The longest that the end of an attached stream waits for the exit to be recorded, in milliseconds. */
const exitRecordedMsMax = 30_000;

export interface ControlsOptions {
  readonly native: NativeCore;
  readonly table: ContainerTable;
  readonly records: ContainerRecords;
  readonly host: Pick<HostFacts, "exists" | "cgroupSupport">;
  readonly engine: {
    start(id: string): Promise<Container>;
    stop(id: string, graceMs: number | null, signal?: string | null): Promise<void>;
    kill(id: string): Promise<void>;
    remove(id: string, force: boolean, keepsVolumes?: boolean): Promise<void>;
  };
  readonly creator: ContainerCreator;
  readonly endpoints: ContainerEndpoints;
  readonly users: UserContainers;
  readonly attachments: PendingAttachments;
}

export class Controls implements ContainerControl {
  readonly #options: ControlsOptions;

  constructor(options: ControlsOptions) {
    this.#options = options;
  }

  create(
    request: CreateRequest,
  ): Promise<{ readonly id: string; readonly warnings: readonly string[] }> {
    return this.#options.creator.create(request);
  }

  async connect(reference: string, endpoint: EndpointConfig): Promise<void> {
    await this.#options.endpoints.connect(this.#find(reference).container.id, endpoint);
  }

  async disconnect(reference: string, network: NetworkName, force: boolean): Promise<void> {
    const { table, endpoints } = this.#options;
    let id = "";
    try {
      id = findByReference(table.containers(), reference).id;
    } catch (error) {
      if (force) return;
      throw error;
    }
    await endpoints.disconnect(id, network);
  }

  async start(reference: string): Promise<boolean> {
    const { container } = this.#find(reference);
    if (container.paused) {
      throw failure("conflict", "cannot start a paused container, try unpause instead");
    }
    if (container.state === "running") return false;
    if (container.host !== undefined) return await this.#options.users.start(container.id);
    if (container.state !== "created") {
      throw failure(
        "not-implemented",
        `container ${container.id} has ended, and starting it again is not supported; of a service's task the next one starts by itself`,
      );
    }
    await this.#options.engine.start(container.id);
    return true;
  }

  async stop(reference: string, { signal, timeoutSeconds }: StopRequest): Promise<boolean> {
    const entry = this.#find(reference);
    const { id } = entry.container;
    if (!isActive(entry.container)) return false;
    const name = signal && signalName(signal);
    if (await this.#letEnd(entry)) {
      this.#publish(entry, "stop", {});
      return true;
    }
    const graceMs =
      timeoutSeconds === null ? null : timeoutSeconds < 0 ? Infinity : timeoutSeconds * 1_000;
    await this.#options.engine.stop(id, graceMs, name);
    return true;
  }

  async restart(reference: string, how: StopRequest): Promise<void> {
    const { id, host } = this.#find(reference).container;
    if (host === undefined) {
      if (!(await this.stop(reference, how))) await this.start(reference);
      return;
    }
    await this.#options.users.restart(id, () => this.stop(id, how));
  }

  async kill(reference: string, signal: string): Promise<void> {
    await this.#kill(reference, signal).catch(prefixed(`cannot kill container: ${reference}`));
  }

  async #kill(reference: string, signal: string): Promise<void> {
    const name = signalName(signal || "SIGKILL");
    const entry = this.#find(reference);
    const { container } = entry;
    if (!isActive(container)) {
      throw failure("conflict", `container ${container.id} is not running`);
    }
    const isKill = signalNumber(name) === signalNumber("SIGKILL");
    const isEnd = isKill || signalNumber(name) === signalNumber(container.stopSignal);
    if (isEnd && (await this.#letEnd(entry))) return;
    if (isKill) {
      await this.#options.engine.kill(container.id);
      return;
    }
    await this.#options.native.call("kill", {
      containerId: container.id,
      signal: name,
      all: false,
    });
    this.#publish(entry, "kill", { signal: String(signalNumber(name)) });
  }

  async pause(reference: string): Promise<void> {
    const entry = this.#running(reference);
    const { id, paused } = entry.container;
    if (paused) throw failure("conflict", `container ${id} is already paused`);
    await this.#options.native.call("pause", { containerId: id });
    this.#options.table.change(entry, { paused: true });
    this.#publish(entry, "pause", {});
  }

  async unpause(reference: string): Promise<void> {
    const entry = this.#find(reference);
    const { id, paused } = entry.container;
    if (!paused) throw failure("internal", `Container ${id} is not paused`);
    await this.#options.native.call("resume", { containerId: id });
    this.#options.table.change(entry, { paused: false });
    this.#publish(entry, "unpause", {});
  }

  async wait(
    reference: string,
    condition: "not-running" | "next-exit" | "removed",
    signal: AbortSignal,
  ): Promise<ContainerEnd> {
    const entry = this.#find(reference);
    const before = entry.exit;
    const hasEnded = condition === "not-running" && !isActive(entry.container);
    try {
      await this.#options.table.until(entry.container.id, signal, ({ container, exit }) => {
        if (condition === "removed") return null;
        if (hasEnded || (exit !== null && exit !== before)) return container;
        // The start that it waited for does not come.
        return condition === "not-running" && !isActive(container) ? container : null;
      });
    } catch (error) {
      if (signal.aborted) throw error;
      // Removed: that is the end, too, and no failure; why it did not start was told to who started it.
      return { exitCode: entry.container.exitCode, error: "" };
    }
    const { exitCode, error } = entry.container;
    // As docker: the error of a start is told to who started it, and here only why a removal failed would be.
    return { exitCode, error: condition === "removed" ? "" : error };
  }

  async rename(reference: string, wanted: string): Promise<void> {
    const entry = this.#find(reference);
    const name = wanted.replace(/^\//, "");
    const oldName = entry.container.name;
    if (name === "") throw failure("invalid", "Neither old nor new names may be empty");
    if (name === oldName) {
      throw failure("invalid", "Renaming a container with the same name as its current name");
    }
    try {
      checkName(name);
      checkNameIsFree(name, this.#options.table.containers());
    } catch (error) {
      prefixed("Error when allocating new name")(error);
    }
    await this.#change(entry, { name });
    this.#publish(entry, "rename", { oldName: `/${oldName}` });
    await this.#options.endpoints.renamed(entry.container.id, oldName);
  }

  async update(reference: string, asked: ResourceChange): Promise<readonly string[]> {
    const entry = this.#find(reference);
    const { id, state } = entry.container;
    const weights = { blockWeight: asked.blockWeight ?? 0, blockWeightDevices: [] };
    const possible = await withPossibleLimits(weights, this.#options.host);
    const support = this.#options.host.cgroupSupport();
    checkNanoCpus(asked.nanoCpus, support);
    const supported = supportedChange(asked, support);
    const change = { ...supported.value, blockWeight: possible.resources.blockWeight || null };
    const { container, resources } = resourceUpdateOf(entry.container, change);
    if (state === "running") {
      await this.#options.native
        .call("update", { containerId: id, resources })
        .catch((error: unknown) => {
          if (!isNative(error, "invalid") && !isNative(error, "system")) throw error;
          throw failure("internal", `Cannot update container ${id}: ${errorMessage(error)}`, error);
        });
    }
    await this.#change(entry, container);
    this.#publish(entry, "update", {});
    return [...supported.warnings, ...possible.warnings];
  }

  async remove(
    reference: string,
    { force, volumes }: { readonly force: boolean; readonly volumes: boolean },
  ): Promise<void> {
    const entry = this.#find(reference);
    const { container } = entry;
    if (isActive(container)) {
      if (!force) {
        const state = container.restarting ? "restarting" : "running";
        const why = container.paused
          ? "container is paused and must be unpaused first"
          : `container is ${state}: stop the container before removing or force remove`;
        throw failure("conflict", `cannot remove container "/${container.name}": ${why}`);
      }
      // So that who waits for it hears of its end, and not only that it is gone.
      if (!(await this.#letEnd(entry))) await this.#options.engine.kill(container.id);
    }
    await this.#options.engine.remove(container.id, force, !volumes);
  }

  async unlink(path: string): Promise<void> {
    const [name = "", alias = "", ...rest] = path.replace(/^\//, "").split("/");
    if (alias === "") {
      this.#find(name);
      throw failure("internal", "Conflict, cannot remove the default link name of the container");
    }
    const parent = rest.length > 0 ? "" : name;
    const known = this.#options.table.containers().find((one) => one.name === parent);
    if (known === undefined) throw failure("not-found", `No such container: ${path}`);
    await this.#options.endpoints.unlink(known.id, alias);
  }

  async usage(reference: string): Promise<ContainerUsage | null> {
    const { container } = this.#find(reference);
    if (container.state !== "running") return null;
    return await this.#options.native.call("stats", { containerId: container.id });
  }

  async attach(reference: string, request: AttachRequest): Promise<ProgramStream> {
    const entry = this.#find(reference);
    const { container } = entry;
    const { id, paused, spec } = container;
    if (paused) {
      throw failure("conflict", `container ${id} is paused, unpause the container before attach`);
    }
    if (container.restarting) {
      throw failure(
        "conflict",
        `container ${id} is restarting, wait until the container is running`,
      );
    }
    const wanted = { ...request, stdin: request.stdin && spec.openStdin };
    const program =
      container.host !== undefined && container.state !== "running"
        ? this.#options.attachments.add(id, spec.tty, wanted)
        : await this.#attachNow(id, wanted);
    this.#publish(entry, "attach", {});
    return { ...program, untilRecorded: () => this.#untilExitRecorded(entry) };
  }

  /** A stream also ends while the container runs, when its client's input ends or the client is too slow. */
  async #untilExitRecorded(entry: Entry): Promise<void> {
    const { native, table } = this.#options;
    const containerId = entry.container.id;
    const isRecorded = () => entry.container.state !== "running";
    try {
      if (isRecorded()) return;
      // The cgroup is empty before the stream ends, whereas the core's status may lag behind it.
      if ((await native.call("pids", { containerId })).pids.length > 0) return;
    } catch (error) {
      // The engine deletes a container from the core shortly before it publishes the exit.
      if (!isNative(error, "not-found") && !isNative(error, "conflict")) return;
    }
    const timeout = AbortSignal.timeout(exitRecordedMsMax);
    // The wait is rejected when the container is removed or the time is over; the stream ends either way.
    await table.until(containerId, timeout, () => isRecorded() || null).catch(() => {});
  }

  detached(reference: string): void {
    this.#publish(this.#find(reference), "detach", {});
  }

  async resize(reference: string, size: TerminalSize): Promise<void> {
    const entry = this.#running(reference);
    await this.#options.native.call("resize", {
      containerId: entry.container.id,
      execId: null,
      ...size,
    });
    this.#publish(entry, "resize", { height: String(size.rows), width: String(size.columns) });
  }

  async #attachNow(containerId: string, request: AttachRequest): Promise<ProgramStream> {
    const { native } = this.#options;
    const { value, stream } = await native.stream("attach", { containerId, ...request });
    return { terminal: value.terminal, stream };
  }

  /** Its user ends it. True: it waited for its next start, and nothing is left to end. */
  async #letEnd({ container }: Entry): Promise<boolean> {
    return container.host !== undefined && (await this.#options.users.letEnd(container.id));
  }

  #find(reference: string): Entry {
    const { table } = this.#options;
    return table.require(findByReference(table.containers(), reference).id);
  }

  #running(reference: string): Entry {
    const entry = this.#find(reference);
    if (entry.container.state === "running") return entry;
    throw failure("conflict", `container ${entry.container.id} is not running`);
  }

  /** In force at once, and not at all where it cannot be written. */
  async #change(entry: Entry, changes: Partial<Container>): Promise<void> {
    const { table, records } = this.#options;
    const before = entry.container;
    table.change(entry, changes);
    try {
      await records.save(entry.container, true);
    } catch (error) {
      const names = Object.keys(changes) as (keyof Container)[];
      table.change(entry, Object.fromEntries(names.map((name) => [name, before[name]])));
      throw error;
    }
  }

  #publish({ container }: { container: Container }, action: string, more: Record<string, string>) {
    this.#options.table.publish(container.id, action, more);
  }
}

/** Throws an error again, after what was being done. */
function prefixed(doing: string): (error: unknown) => never {
  return (error) => {
    if (!(error instanceof ShoalError)) throw error;
    throw failure(error.code, `${doing}: ${error.message}`, error);
  };
}

/** Runs, or is about to run again. */
function isActive({ state, restarting = false }: Container): boolean {
  return state === "running" || restarting;
}
