/**
 * Manages the containers of service tasks. Each one is created in the core immediately, runs once,
 * and is then removed.
 */

import type { Clock } from "../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { requestedAppArmorProfile } from "../../model/apparmor.ts";
import type { Container } from "../../model/container.ts";
import { taskStartBytesMin } from "../../model/disk-level.ts";
import { withDefaultLog, withTaskLogLimit } from "../../model/log-options.ts";
import type { TaskSpec } from "../../model/task.ts";
import { withCgroupDefault } from "../../model/task-options.ts";
import type { NativeContainer, NativeExit } from "../../wire/native.ts";
import { isNativeError, type NativeCore } from "../../wire/native-core.ts";
import { withSelinuxLabels } from "../selinux/labels.ts";
import { refuseHostAccess } from "../user-namespaces/conflicts.ts";
import type { Volumes } from "../volumes/volumes.ts";
import { requireCoreSupport } from "./core-support.ts";
import { dieAttributes, getStartTime, lostExit, toContainerExit, toExitedFields } from "./exit.ts";
import { nativeHealthcheck } from "./health.ts";
import { type CreateContext, prepareCreate, releaseImageMounts } from "./native-create.ts";
import { requireFreeDevices } from "./node-devices.ts";
import type { ContainerRecords } from "./records.ts";
import {
  buildContainerRecord,
  type ContainerRequest,
  prepareContainer,
  type RequestContext,
} from "./request.ts";
import { SlowSteps, type WaitFor } from "./slow-steps.ts";
import type { ContainerTable, Entry } from "./table.ts";

const cgroupV2File = "/sys/fs/cgroup/cgroup.controllers";

export interface TaskContainersOptions {
  readonly native: NativeCore;
  readonly table: ContainerTable;
  readonly records: ContainerRecords;
  readonly volumes: Volumes;
  readonly requestContext: RequestContext;
  readonly context: CreateContext;
  readonly clock: Clock;
  readonly log: Log;
  /** The default log driver for containers that do not specify one. Null means json-file. */
  readonly logDriver: TaskSpec["logDriver"];
  /** Called when a container exits, before the exit is published. */
  readonly onExit: (containerId: string) => void;
}

export class TaskContainers {
  readonly #options: TaskContainersOptions;
  readonly #checks: SlowSteps;
  readonly #creations: SlowSteps;

  constructor(options: TaskContainersOptions) {
    this.#options = options;
    this.#checks = new SlowSteps(options.clock);
    this.#creations = new SlowSteps(options.clock);
  }

  async check(originalRequest: ContainerRequest): Promise<void> {
    // The daemon may have restarted without the task's status, which a full disk did not accept.
    if (this.#options.table.find(originalRequest.id)?.existsInCore) return;
    const request = withDefaultLog(originalRequest, this.#options.logDriver);
    await this.#checks.run(request.id, (waitFor) =>
      prepareContainer(this.#options.requestContext, request, waitFor),
    );
    const freeBytes = await this.#options.records.freeBytes();
    if (freeBytes < taskStartBytesMin) {
      throw failure(
        "failed-precondition",
        `no space left on device: ${freeBytes} bytes are free under the data root, but ${taskStartBytesMin} are reserved for running containers; free some space`,
      );
    }
    if (!this.#options.native.connected) {
      throw failure(
        "unavailable",
        "the native core is not responding; it is being restarted automatically",
      );
    }
  }

  create(request: ContainerRequest): Promise<Container> {
    return this.#creations.run(request.id, (waitFor, signal) =>
      this.#create(request, waitFor, signal),
    );
  }

  /** Returns true if a creation is in progress. It then removes the container when its wait ends. */
  cancelCreation(id: string): boolean {
    this.#checks.cancel(id);
    return this.#creations.cancel(id);
  }

  async #create(
    originalRequest: ContainerRequest,
    waitFor: WaitFor,
    signal: AbortSignal,
  ): Promise<Container> {
    const { native, records, context, requestContext, table, logDriver } = this.#options;
    const { logDriver: driver } = withDefaultLog(originalRequest, logDriver);
    const limitedDriver = withTaskLogLimit(driver, await records.diskBytes());
    const isCgroupV1 =
      originalRequest.options !== undefined && !(await context.host.exists(cgroupV2File));
    const request = withCgroupDefault({ ...originalRequest, logDriver: limitedDriver }, isCgroupV1);
    const existing = table.find(request.id);
    if (existing?.existsInCore) return existing.container;
    const { image, user } = await prepareContainer(requestContext, request, waitFor);
    const ids = await context.userNamespaces.resolve(request.userNamespace);
    const appArmorProfile = await context.host.appArmorProfile(requestedAppArmorProfile(request));
    const container = {
      ...buildContainerRecord(requestContext, request, image),
      ...ids,
      appArmorProfile,
    };
    refuseHostAccess(container);
    // There is no `await` between this check and the insert, so the image cannot be removed in
    // between.
    if (context.images.find(image.id) === null) {
      throw failure("not-found", `No such image: ${request.spec.image}`);
    }
    if (container.reservedDevices) requireFreeDevices(container, table.containers());
    const entry = table.add(withSelinuxLabels(container, context.host, () => table.containers()));
    entry.operationsInFlight++;
    try {
      await records.save(entry.container, true);
      const inputs = { image, user, files: request.files(), joins: {}, waitFor };
      const createRequest = await prepareCreate(context, entry.container, inputs);
      await requireCoreSupport(native, createRequest);
      const createInCore = async () => {
        signal.throwIfAborted();
        return await native.call("create", createRequest);
      };
      const created = await context.logReceivers
        .connect(createRequest, waitFor, createInCore)
        .catch(async (error: unknown) => {
          // The container was created earlier, but the response was lost in a crash. The ID proves
          // that it belongs to this request.
          if (!isNativeError(error, "already-exists")) {
            throw context.userNamespaces.handleFailure(container, error);
          }
          return await native.call("state", { containerId: request.id });
        });
      entry.existsInCore = true;
      await releaseImageMounts(context, entry.container);
      signal.throwIfAborted();
      entry.container = { ...entry.container, pid: created.pid };
      if ("status" in created) await this.applyCoreState(entry, created);
      table.publish(request.id, "create", {});
      return entry.container;
    } catch (error) {
      if (signal.aborted) {
        await this.remove(entry, false);
      } else if (!(error instanceof ShoalError && error.code === "unavailable")) {
        // If the core is unavailable, the container may or may not exist. The record is then kept,
        // so that a retry can find out.
        await this.#discardContainer(entry, null);
      }
      throw error;
    } finally {
      entry.operationsInFlight--;
    }
  }

  /** Starts the container. Does nothing if it is running or has already run. */
  async start(entry: Entry): Promise<Container> {
    const { native, records, table, clock, log } = this.#options;
    const { id } = entry.container;
    if (entry.container.state !== "created") return entry.container;
    entry.operationsInFlight++;
    // Read the time before the start, so that a short-lived process cannot appear to finish before
    // it started.
    const startedAt = clock.now();
    try {
      await native.call("start", { containerId: id });
      if (entry.container.state === "created") {
        const hasHealthcheck = nativeHealthcheck(entry.container.healthcheck) !== null;
        table.change(entry, {
          state: "running",
          startedAt,
          health: hasHealthcheck ? { status: "starting", failingStreak: 0, results: [] } : null,
        });
        // The process runs even if the disk is full, and the core knows that after a restart. The
        // task therefore need not wait for the record, and later writes are queued behind it.
        records.save(entry.container, false).catch((error: unknown) => {
          log.error({ id, error: errorMessage(error) }, "recording a start failed");
        });
      }
      table.publish(id, "start", {});
      return entry.container;
    } catch (error) {
      if (isNativeError(error, "conflict")) {
        await this.applyCoreState(entry, await native.call("state", { containerId: id }));
        if (entry.container.state !== "created") return entry.container;
      }
      if (!(error instanceof ShoalError && error.code === "unavailable")) {
        entry.container = { ...entry.container, error: errorMessage(error) };
      }
      throw error;
    } finally {
      entry.operationsInFlight--;
    }
  }

  /** Removes the container, killing it if it is running. */
  async remove(entry: Entry, keepsVolumes: boolean): Promise<void> {
    entry.operationsInFlight++;
    entry.removing = true;
    try {
      await this.#options.native
        .call("delete", { containerId: entry.container.id, force: true })
        .catch((error: unknown) => {
          if (!isNativeError(error, "not-found")) throw error;
        });
      await this.#discardContainer(entry, "destroy", keepsVolumes);
    } finally {
      entry.removing = false;
      entry.operationsInFlight--;
    }
  }

  /**
   * Updates the entry with the state that the core reports. A container that has exited stays
   * exited.
   */
  async applyCoreState(entry: Entry, coreState: NativeContainer): Promise<void> {
    entry.existsInCore = true;
    if (entry.exit !== null) return;
    if (coreState.status === "stopped") {
      await this.handleExitEvent(entry, coreState.exit ?? lostExit(this.#options.clock.now()));
    } else if (coreState.status === "running" || coreState.status === "paused") {
      this.#options.table.change(entry, {
        paused: coreState.status === "paused",
        health: coreState.health,
        state: "running",
        pid: coreState.pid,
        startedAt: getStartTime(entry.container, coreState),
      });
    } else if (entry.container.state === "created") {
      // The record was saved before the process existed.
      this.#options.table.change(entry, { pid: coreState.pid });
    }
  }

  /** Handles a container that has a record but does not exist in the core. */
  async handleMissing(entry: Entry): Promise<void> {
    // The daemon crashed between saving the record and creating the container. The task runner will
    // request it again.
    if (entry.container.state === "created") return await this.#discardContainer(entry, null);
    await this.handleExitEvent(entry, lostExit(this.#options.clock.now()));
  }

  /**
   * Saves an exit durably and then publishes it. The core keeps its own record of the exit until
   * `delete`.
   */
  async handleExitEvent(entry: Entry, exit: NativeExit): Promise<void> {
    if (entry.exit !== null) return;
    const { records, table, log, onExit } = this.#options;
    const { id } = entry.container;
    entry.exit = toContainerExit(exit, entry.container.error);
    entry.container = { ...entry.container, ...toExitedFields(exit) };
    try {
      if (!entry.removing) await records.save(entry.container, true);
    } catch (error) {
      // Publish the exit even if the disk is full. The core keeps the exit code until the container
      // is removed.
      log.error({ id, error: errorMessage(error) }, "recording an exit failed");
    }
    // The container is kept for its logs, but its replacement may need the volume on another node.
    await this.#options.volumes.plugins?.releaseAfterExit(entry.container);
    onExit(id);
    void this.#options.context.projectFiles.release(entry.container);
    table.publish(id, "die", dieAttributes(entry.container));
    table.notify(entry);
  }

  /**
   * Removes the container's record, its files and, unless `keepsVolumes` is set, its anonymous
   * volumes.
   */
  async #discardContainer(
    entry: Entry,
    event: "destroy" | null,
    keepsVolumes = false,
  ): Promise<void> {
    const { records, volumes, table } = this.#options;
    const { id } = entry.container;
    await volumes.detach(entry.container, keepsVolumes);
    await records.remove(id);
    if (event !== null) table.publish(id, event, {});
    table.drop(entry);
    void this.#options.context.projectFiles.release(entry.container);
  }
}
