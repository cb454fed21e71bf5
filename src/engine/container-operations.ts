/**
 * Implements the container operations of the Docker API, with Docker's error messages. Tasks use
 * the engine directly.
 */

import type {
  AttachRequest,
  ContainerControl,
  ContainerExitResult,
  ContainerUsage,
  CreateRequest,
  NetworkName,
  ProcessStream,
  ResourceChange,
  StopRequest,
  TerminalSize,
} from "../backend/containers.ts";
import { say } from "../lib/advice.ts";
import { errorMessage, failure, ShoalError } from "../lib/errors.ts";
import { signalName, signalNumber } from "../lib/signals.ts";
import type { Container } from "../model/container.ts";
import type { EndpointConfig } from "../model/host-config.ts";
import { isNativeError, type NativeCore } from "../wire/native-core.ts";
import type { ContainerCreator } from "./containers/creator.ts";
import type { ContainerEndpoints } from "./containers/endpoints.ts";
import { dropUnsupportedIoWeights } from "./containers/kernel-limits.ts";
import { findByReference } from "./containers/lookup.ts";
import { checkName, checkNameIsFree } from "./containers/names.ts";
import type { PendingAttachments } from "./containers/pending-attachments.ts";
import type { ContainerRecords, HostFacts } from "./containers/records.ts";
import { computeResourceUpdate } from "./containers/resource-update.ts";
import type { ContainerTable, Entry } from "./containers/table.ts";
import { checkNanoCpus, supportedChange } from "./containers/unsupported-limits.ts";
import type { UserContainers } from "./containers/user-containers.ts";

/**
 * The maximum time that an attached stream stays open while waiting for the container's exit to be
 * recorded.
 */
const exitRecordedMsMax = 30_000;

export interface ContainerOperationsOptions {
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
  readonly standalone: UserContainers;
  readonly attachments: PendingAttachments;
}

export class ContainerOperations implements ContainerControl {
  readonly #options: ContainerOperationsOptions;

  constructor(options: ContainerOperationsOptions) {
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
    if (container.host !== undefined) return await this.#options.standalone.start(container.id);
    if (container.state !== "created") {
      throw failure(
        "not-implemented",
        `container ${container.id} has exited and cannot be started again because it belongs to a service; the service starts a replacement task automatically`,
      );
    }
    await this.#options.engine.start(container.id);
    return true;
  }

  async stop(reference: string, { signal, timeoutSeconds }: StopRequest): Promise<boolean> {
    const entry = this.#find(reference);
    const { id } = entry.container;
    if (!isActive(entry.container)) return false;
    const signalText = signal && signalName(signal);
    if (await this.#markStoppedByUser(entry)) {
      this.#publish(entry, "stop", {});
      return true;
    }
    const graceMs =
      timeoutSeconds === null ? null : timeoutSeconds < 0 ? Infinity : timeoutSeconds * 1_000;
    await this.#options.engine.stop(id, graceMs, signalText);
    return true;
  }

  async restart(reference: string, request: StopRequest): Promise<void> {
    const { id, host: hostConfig } = this.#find(reference).container;
    if (hostConfig === undefined) {
      if (!(await this.stop(reference, request))) await this.start(reference);
      return;
    }
    await this.#options.standalone.restart(id, () => this.stop(id, request));
  }

  async kill(reference: string, signal: string): Promise<void> {
    await this.#kill(reference, signal).catch(
      rethrowWithPrefix(`cannot kill container: ${reference}`),
    );
  }

  async #kill(reference: string, signal: string): Promise<void> {
    const name = signalName(signal || "SIGKILL");
    const entry = this.#find(reference);
    const { container } = entry;
    if (!isActive(container)) {
      throw failure("conflict", `container ${container.id} is not running`);
    }
    const isKill = signalNumber(name) === signalNumber("SIGKILL");
    const isStopSignal = isKill || signalNumber(name) === signalNumber(container.stopSignal);
    if (isStopSignal && (await this.#markStoppedByUser(entry))) return;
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
    const entry = this.#findRunning(reference);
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
  ): Promise<ContainerExitResult> {
    const entry = this.#find(reference);
    const previousExit = entry.exit;
    const hasExited = condition === "not-running" && !isActive(entry.container);
    try {
      await this.#options.table.waitUntil(entry.container.id, signal, ({ container, exit }) => {
        if (condition === "removed") return null;
        if (hasExited || (exit !== null && exit !== previousExit)) return container;
        // The pending restart was canceled, so there will be no further exit.
        return condition === "not-running" && !isActive(container) ? container : null;
      });
    } catch (error) {
      if (signal.aborted) throw error;
      // The container was removed, which also ends the wait successfully. If the container failed
      // to start, that error was already returned to the client that requested the start.
      return { exitCode: entry.container.exitCode, error: "" };
    }
    const { exitCode, error } = entry.container;
    // As in Docker, a wait for removal does not report a start error. That error is returned to the
    // client that requested the start.
    return { exitCode, error: condition === "removed" ? "" : error };
  }

  async rename(reference: string, requestedName: string): Promise<void> {
    const entry = this.#find(reference);
    const name = requestedName.replace(/^\//, "");
    const oldName = entry.container.name;
    if (name === "") throw failure("invalid", "Neither old nor new names may be empty");
    if (name === oldName) {
      throw failure("invalid", "Renaming a container with the same name as its current name");
    }
    try {
      checkName(name);
      checkNameIsFree(name, this.#options.table.containers());
    } catch (error) {
      rethrowWithPrefix("Error when allocating new name")(error);
    }
    await this.#applyAndSave(entry, { name });
    this.#publish(entry, "rename", { oldName: `/${oldName}` });
    await this.#options.endpoints.handleRename(entry.container.id, oldName);
  }

  async update(reference: string, requestedChange: ResourceChange): Promise<readonly string[]> {
    const entry = this.#find(reference);
    const { id, state } = entry.container;
    const weights = { blockWeight: requestedChange.blockWeight ?? 0, blockWeightDevices: [] };
    const ioLimits = await dropUnsupportedIoWeights(weights, this.#options.host);
    const cgroupSupport = this.#options.host.cgroupSupport();
    checkNanoCpus(requestedChange.nanoCpus, cgroupSupport);
    const supported = supportedChange(requestedChange, cgroupSupport);
    const change = { ...supported.value, blockWeight: ioLimits.resources.blockWeight || null };
    const { container, resources } = computeResourceUpdate(entry.container, change);
    if (state === "running") {
      await this.#options.native
        .call("update", { containerId: id, resources })
        .catch((error: unknown) => {
          if (!isNativeError(error, "invalid") && !isNativeError(error, "system")) throw error;
          throw failure("internal", `Cannot update container ${id}: ${errorMessage(error)}`, error);
        });
    }
    await this.#applyAndSave(entry, container);
    this.#publish(entry, "update", {});
    return [...supported.warnings, ...ioLimits.warnings];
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
        const reason = container.paused
          ? "container is paused and must be unpaused first"
          : `container is ${state}: stop the container before removing or force remove`;
        throw failure("conflict", `cannot remove container "/${container.name}": ${reason}`);
      }
      // Kill the container first, so that waiting clients see its exit before its removal.
      if (!(await this.#markStoppedByUser(entry))) await this.#options.engine.kill(container.id);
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
    const parentContainer = this.#options.table
      .containers()
      .find((candidate) => candidate.name === parent);
    if (parentContainer === undefined) throw failure("not-found", `No such container: ${path}`);
    await this.#options.endpoints.unlink(parentContainer.id, alias);
  }

  async usage(reference: string): Promise<ContainerUsage | null> {
    const { container } = this.#find(reference);
    if (container.state !== "running") return null;
    return await this.#options.native.call("stats", { containerId: container.id });
  }

  async attach(reference: string, request: AttachRequest): Promise<ProcessStream> {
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
    const attachRequest = { ...request, stdin: request.stdin && spec.openStdin };
    const attachment =
      container.host !== undefined && container.state !== "running"
        ? this.#options.attachments.add(id, spec.tty, attachRequest)
        : await this.#attachToProcess(id, attachRequest);
    this.#publish(entry, "attach", {});
    entry.hasHadClient = true;
    this.#options.table.notify(entry);
    return { ...attachment, waitUntilExitRecorded: () => this.#untilExitRecorded(entry) };
  }

  /**
   * Waits until the container's exit is recorded. Returns immediately if the container still has
   * processes, because a stream also closes when the client's input ends or the client is too slow.
   */
  async #untilExitRecorded(entry: Entry): Promise<void> {
    const { native, table } = this.#options;
    const containerId = entry.container.id;
    const isRecorded = () => entry.container.state !== "running";
    try {
      if (isRecorded()) return;
      // The cgroup is already empty when the stream closes, whereas the status that the core
      // reports may lag behind.
      if ((await native.call("pids", { containerId })).pids.length > 0) return;
    } catch (error) {
      // The engine deletes a container from the core shortly before it publishes the exit.
      if (!isNativeError(error, "not-found") && !isNativeError(error, "conflict")) return;
    }
    const timeout = AbortSignal.timeout(exitRecordedMsMax);
    // The wait is rejected when the container is removed or the timeout expires. The stream closes
    // in either case.
    await table.waitUntil(containerId, timeout, () => isRecorded() || null).catch(() => {});
  }

  publishDetach(reference: string): void {
    this.#publish(this.#find(reference), "detach", {});
  }

  async resize(reference: string, size: TerminalSize): Promise<void> {
    const entry = this.#findRunning(reference);
    const { id: containerId, spec } = entry.container;
    // As in dockerd, a container without a terminal is not an error.
    if (spec.tty) await this.#options.native.call("resize", { containerId, execId: null, ...size });
    this.#publish(entry, "resize", { height: String(size.rows), width: String(size.columns) });
  }

  async #attachToProcess(containerId: string, request: AttachRequest): Promise<ProcessStream> {
    const { native } = this.#options;
    const { value, stream } = await native.stream("attach", { containerId, ...request });
    return { terminal: value.terminal, stream };
  }

  /**
   * Marks a standalone container as stopped by the user. Returns true if it was only waiting to
   * restart, so there is no process to stop.
   */
  async #markStoppedByUser({ container }: Entry): Promise<boolean> {
    return (
      container.host !== undefined &&
      (await this.#options.standalone.markStoppedByUser(container.id))
    );
  }

  #find(reference: string): Entry {
    const { table } = this.#options;
    return table.require(findByReference(table.containers(), reference).id);
  }

  #findRunning(reference: string): Entry {
    const entry = this.#find(reference);
    if (entry.container.state === "running") return entry;
    throw failure("conflict", `container ${entry.container.id} is not running`);
  }

  /** Applies the changes in memory immediately, and rolls them back if they cannot be saved. */
  async #applyAndSave(entry: Entry, changes: Partial<Container>): Promise<void> {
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

  #publish(
    { container }: { container: Container },
    action: string,
    attributes: Record<string, string>,
  ) {
    this.#options.table.publish(container.id, action, attributes);
  }
}

/** Returns an error handler that rethrows the error with `prefix` added to its message. */
function rethrowWithPrefix(prefix: string): (error: unknown) => never {
  return (error) => {
    if (!(error instanceof ShoalError)) throw error;
    throw failure(error.code, say`${prefix}: ${error.advice}`, error);
  };
}

/** Returns true if the container is running or waiting to restart. */
function isActive({ state, restarting = false }: Container): boolean {
  return state === "running" || restarting;
}
