/** Containers of services' tasks: each is made in the core at once, runs once, and is removed. */
import type { Clock } from "../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { requestedAppArmorProfile } from "../../model/apparmor.ts";
import type { Container } from "../../model/container.ts";
import { withDefaultLog } from "../../model/log-options.ts";
import type { TaskSpec } from "../../model/task.ts";
import type { NativeContainer, NativeExit } from "../../wire/native.ts";
import { isNative, type NativeCore } from "../native-core.ts";
import type { Volumes } from "../volumes/volumes.ts";
import { dieAttributes, getStartTime, lostExit, toContainerExit, toExitedFields } from "./exit.ts";
import { nativeHealthcheck } from "./health.ts";
import { type CreateContext, prepareCreate } from "./native-create.ts";
import type { ContainerRecords } from "./records.ts";
import {
  buildContainerRecord,
  type ContainerRequest,
  prepareContainer,
  type RequestContext,
} from "./request.ts";
import type { ContainerTable, Entry } from "./table.ts";

/** Bytes that must be free on the data root's disk for a new container: what runs needs room for its records and logs. */
const freeBytesMin: number = 16 * 1024 * 1024;

export interface TaskContainersOptions {
  readonly native: NativeCore;
  readonly table: ContainerTable;
  readonly records: ContainerRecords;
  readonly volumes: Volumes;
  readonly requests: RequestContext;
  readonly context: CreateContext;
  readonly clock: Clock;
  readonly log: Log;
  /** Of containers that name none; null: json-file. */
  readonly logDriver: TaskSpec["logDriver"];
  /** Told of each end before anybody else. */
  readonly onEnd: (containerId: string) => void;
}

export class TaskContainers {
  readonly #options: TaskContainersOptions;

  constructor(options: TaskContainersOptions) {
    this.#options = options;
  }

  async check(asked: ContainerRequest): Promise<void> {
    const request = withDefaultLog(asked, this.#options.logDriver);
    await prepareContainer(this.#options.requests, request);
    const freeBytes = await this.#options.records.freeBytes();
    if (freeBytes < freeBytesMin) {
      throw failure(
        "failed-precondition",
        `no space left on device: ${freeBytes} bytes are free under the data root, and ${freeBytesMin} are kept for what runs already; free some space`,
      );
    }
    if (!this.#options.native.connected) {
      throw failure(
        "unavailable",
        "the native core does not answer; it is started again by itself",
      );
    }
  }

  async create(asked: ContainerRequest): Promise<Container> {
    const { native, records, context, requests, table, logDriver } = this.#options;
    const request = withDefaultLog(asked, logDriver);
    const known = table.find(request.id);
    if (known?.existsInCore) return known.container;
    const { image, user } = await prepareContainer(requests, request);
    const appArmorProfile = await context.host.appArmorProfile(requestedAppArmorProfile(request));
    const container = { ...buildContainerRecord(requests, request, image), appArmorProfile };
    // In the same turn as the last look at the image: from here on it is held.
    if (context.images.find(image.id) === null) {
      throw failure("not-found", `No such image: ${request.spec.image}`);
    }
    const entry = table.add(container);
    entry.operationsInFlight++;
    try {
      await records.save(entry.container, true);
      const parts = { image, user, files: request.files(), joins: {} };
      const created = await native
        .call("create", await prepareCreate(context, entry.container, parts))
        .catch(async (error: unknown) => {
          // Made before a crash that lost the answer: it is ours, the id says so.
          if (!isNative(error, "already-exists")) throw error;
          return await native.call("state", { containerId: request.id });
        });
      entry.existsInCore = true;
      entry.container = { ...entry.container, pid: created.pid };
      if ("status" in created) await this.take(entry, created);
      table.publish(request.id, "create", {});
      return entry.container;
    } catch (error) {
      // While the core is away nobody knows whether it was made; asking again tells.
      if (!(error instanceof ShoalError && error.code === "unavailable")) {
        await this.#forgetContainer(entry, null);
      }
      throw error;
    } finally {
      entry.operationsInFlight--;
    }
  }

  /** One that runs, or ran, stays as it is. */
  async start(entry: Entry): Promise<Container> {
    const { native, records, table, clock } = this.#options;
    const { id } = entry.container;
    if (entry.container.state !== "created") return entry.container;
    entry.operationsInFlight++;
    // Before the start: a quick program must not end before it has begun.
    const startedAt = clock.now();
    try {
      await native.call("start", { containerId: id });
      if (entry.container.state === "created") {
        const checked = nativeHealthcheck(entry.container.healthcheck) !== null;
        table.change(entry, {
          state: "running",
          startedAt,
          health: checked ? { status: "starting", failingStreak: 0, results: [] } : null,
        });
        await records.save(entry.container, false);
      }
      table.publish(id, "start", {});
      return entry.container;
    } catch (error) {
      if (isNative(error, "conflict")) {
        await this.take(entry, await native.call("state", { containerId: id }));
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

  /** Kills it where it runs. */
  async remove(entry: Entry, keepsVolumes: boolean): Promise<void> {
    entry.operationsInFlight++;
    entry.removing = true;
    try {
      await this.#options.native
        .call("delete", { containerId: entry.container.id, force: true })
        .catch((error: unknown) => {
          if (!isNative(error, "not-found")) throw error;
        });
      await this.#forgetContainer(entry, "destroy", keepsVolumes);
    } finally {
      entry.removing = false;
      entry.operationsInFlight--;
    }
  }

  /** Takes over what the core says of a container; never back from its end. */
  async take(entry: Entry, item: NativeContainer): Promise<void> {
    entry.existsInCore = true;
    if (entry.exit !== null) return;
    if (item.status === "stopped") {
      await this.exited(entry, item.exit ?? lostExit(this.#options.clock.now()));
    } else if (item.status === "running" || item.status === "paused") {
      this.#options.table.change(entry, {
        paused: item.status === "paused",
        health: item.health,
        state: "running",
        pid: item.pid,
        startedAt: getStartTime(entry.container, item),
      });
    }
  }

  /** The core does not have it. */
  async missing(entry: Entry): Promise<void> {
    // A crash came between its record and its making; whoever wanted it asks again.
    if (entry.container.state === "created") return await this.#forgetContainer(entry, null);
    await this.exited(entry, lostExit(this.#options.clock.now()));
  }

  /** Records an end, durably, before anybody hears of it; the core keeps its own record until `delete`. */
  async exited(entry: Entry, exit: NativeExit): Promise<void> {
    if (entry.exit !== null) return;
    const { records, table, log, onEnd } = this.#options;
    const { id } = entry.container;
    entry.exit = toContainerExit(exit, entry.container.error);
    entry.container = { ...entry.container, ...toExitedFields(exit) };
    try {
      if (!entry.removing) await records.save(entry.container, true);
    } catch (error) {
      // A full disk must not hide an end; the code stays with the core until the container is removed.
      log.error({ id, error: errorMessage(error) }, "recording an exit failed");
    }
    onEnd(id);
    table.publish(id, "die", dieAttributes(entry.container));
    table.notify(entry);
  }

  /** The container's record, its files, and what only it had. */
  async #forgetContainer(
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
  }
}
