/**
 * Manages one run of a standalone container: acquires its resources before the process starts, and
 * releases them after it exits.
 */

import { say } from "../../lib/advice.ts";
import { after, type Clock } from "../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { requestedAppArmorProfile } from "../../model/apparmor.ts";
import type { Container } from "../../model/container.ts";
import { isNativeError, type NativeCore, NativeError } from "../../wire/native-core.ts";
import { retryOnCoreCrash } from "../retrying-core.ts";
import { withSelinuxLabels } from "../selinux/labels.ts";
import { requireCoreSupport } from "./core-support.ts";
import { withLinks } from "./links.ts";
import { type CreateContext, prepareCreate, releaseImageMounts } from "./native-create.ts";
import type { ContainerNetworks } from "./networks.ts";
import type { PendingAttachments } from "./pending-attachments.ts";
import { resolveImageUser } from "./request.ts";
import { resolveJoinedNamespaces, resolveNetworkOwner } from "./shared-namespaces.ts";
import { waitInForeground } from "./slow-steps.ts";
import type { ContainerTable, Entry } from "./table.ts";

/** The interval for polling a start that a previous core process initiated. */
const startPollMs = 5;

export interface RunsOptions {
  readonly native: NativeCore;
  readonly context: CreateContext;
  readonly table: ContainerTable;
  readonly networks: ContainerNetworks;
  readonly attachments: PendingAttachments;
  readonly clock: Clock;
  readonly log: Log;
}

export class ContainerRuns {
  readonly #options: RunsOptions;

  constructor(options: RunsOptions) {
    this.#options = options;
  }

  /**
   * Prepares the container's networks and files and creates it in the core, without starting its
   * process. After a failure, call `release` to free what was acquired.
   */
  async prepare(entry: Entry): Promise<void> {
    const { native, context, table, networks } = this.#options;
    const { id } = entry.container;
    const withOwner = resolveNetworkOwner(entry.container, table.containers());
    if (withOwner !== null) table.change(entry, withOwner);
    const joins = resolveJoinedNamespaces(entry.container, table.containers());
    // The daemon's setting may have changed since the container was created.
    entry.container = withSelinuxLabels(entry.container, context.host, () => table.containers());
    const { image, user } = await this.#resolveImageAndUser(entry.container);
    const requestedProfile = requestedAppArmorProfile(entry.container);
    const appArmorProfile = await context.host.appArmorProfile(requestedProfile);
    await this.#resolveNetworks(entry).catch(rethrowAsNetworkingError);
    const connection = await this.#retryOnCoreCrash(() => networks.connect(entry.container)).catch(
      rethrowAsNetworkingError,
    );
    // Clear the error of an earlier start, so that a restarted daemon adopts the container if it
    // finds it running.
    table.change(entry, { ...connection, appArmorProfile, error: "" });
    // Save the record now, because a restarted daemon also needs the container's networks.
    await context.records.save(entry.container, false);
    const containerWithLinks = withLinks(entry.container, table.containers());
    const request = await prepareCreate(context, containerWithLinks, {
      image,
      user,
      joins,
      files: [],
      waitFor: waitInForeground,
    });
    await requireCoreSupport(native, request);
    const { pid, sandboxed = false } = await this.#retryOnCoreCrash(async () => {
      if (entry.existsInCore) await this.delete(entry);
      entry.existsInCore = true;
      return await context.logReceivers.connect(request, waitInForeground, () =>
        native.call("create", request),
      );
    }).catch((error: unknown) => {
      throw context.userNamespaces.handleFailure(entry.container, error);
    });
    table.change(entry, { pid, ...(request.runtime !== undefined && { sandboxed }) });
    await releaseImageMounts(context, entry.container);
    await this.#retryOnCoreCrash(() => this.openAttachments(id));
    await this.#retryOnCoreCrash(() => networks.attach(id)).catch(rethrowAsNetworkingError);
  }

  /** Resolves the networks that did not exist yet when the container was created or connected. */
  async #resolveNetworks(entry: Entry): Promise<void> {
    const { networks, table } = this.#options;
    const configured = entry.container.host?.endpoints ?? [];
    if (configured.every(({ networkId }) => networkId !== "")) return;
    const resolvedEndpoints = await Promise.all(
      configured.map((endpoint) =>
        endpoint.networkId === "" ? networks.resolve([endpoint]) : [endpoint],
      ),
    );
    // A name and an ID may resolve to the same network.
    const endpoints = [
      ...new Map(
        resolvedEndpoints.flat().map((endpoint) => [endpoint.networkId, endpoint]),
      ).values(),
    ];
    const { host: hostConfig } = entry.container;
    if (hostConfig !== undefined) table.change(entry, { host: { ...hostConfig, endpoints } });
  }

  /**
   * Starts the process of a prepared container exactly once, even if the core crashes repeatedly.
   */
  async start(id: string): Promise<void> {
    const { native, clock } = this.#options;
    await this.#retryOnCoreCrash(async () => {
      for (;;) {
        try {
          await native.call("start", { containerId: id });
          return;
        } catch (error) {
          if (!isNativeError(error, "conflict")) throw error;
          // A core that crashed has already started the container, or was in the middle of starting
          // it.
          const { status, startedAtMs } = await native.call("state", { containerId: id });
          if (startedAtMs !== null) return;
          if (status !== "created") throw error;
          await new Promise<void>((resolve) =>
            clock.wakeAt(after(clock.now(), startPollMs), resolve),
          );
        }
      }
    });
  }

  #retryOnCoreCrash<T>(step: () => Promise<T>): Promise<T> {
    return retryOnCoreCrash(this.#options.native, this.#options.clock, step);
  }

  /** Connects the clients that attached before the process existed. */
  async openAttachments(id: string): Promise<void> {
    const { native, attachments } = this.#options;
    await attachments.open(id, async (request) => {
      const { stream } = await native.stream("attach", { containerId: id, ...request });
      return stream;
    });
  }

  /**
   * Releases the container's networks and volumes, and deletes it from the core unless
   * `staysInCore` is set. Its files are kept.
   */
  async release(entry: Entry, staysInCore = false): Promise<void> {
    const { networks, context, log } = this.#options;
    const { id } = entry.container;
    const networksReleased = networks.release(id);
    // Failures are only logged. The next start, or the next synchronization with the core, tries
    // again.
    const logFailure = (error: unknown) =>
      log.warn(
        { id, error: errorMessage(error) },
        "failed to release the resources of a container",
      );
    if (!staysInCore) await this.delete(entry).catch(logFailure);
    if (!entry.existsInCore) await releaseImageMounts(context, entry.container);
    await networksReleased;
    await context.volumes.releaseAfterExit(entry.container);
    if (entry.container.host?.ipcMode === "shareable") {
      await context.records.closeSharedMemory(id).catch(logFailure);
    }
  }

  /** Deletes the container from the core, killing it if it is running. */
  async delete(entry: Entry): Promise<void> {
    if (!entry.existsInCore) return;
    try {
      await this.#options.native.call("delete", { containerId: entry.container.id, force: true });
    } catch (error) {
      if (!isNativeError(error, "not-found")) throw error;
    }
    entry.existsInCore = false;
  }

  async #resolveImageAndUser({ imageId, user, spec }: Container) {
    const { images } = this.#options.context;
    const image = images.find(imageId);
    if (image === null) throw failure("not-found", `No such image: ${imageId}`);
    return { image, user: await resolveImageUser(images, image, user, spec.groups) };
  }
}

/** Rethrows a networking error with the prefix that Docker uses when it prevents a start. */
function rethrowAsNetworkingError(error: unknown): never {
  if (!(error instanceof ShoalError) || error instanceof NativeError) throw error;
  throw failure(error.code, say`failed to set up container networking: ${error.advice}`, error);
}
