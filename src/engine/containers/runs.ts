/** One run of a container that a user made: what it needs before its program starts, and what is given back after its end. */
import { after, type Clock } from "../../lib/clock.ts";
import { errorMessage, failure, ShoalError } from "../../lib/errors.ts";
import type { Log } from "../../lib/log.ts";
import { requestedAppArmorProfile } from "../../model/apparmor.ts";
import type { Container } from "../../model/container.ts";
import { isNative, type NativeCore, NativeError } from "../native-core.ts";
import { despiteDeaths } from "../retrying-core.ts";
import { withLinks } from "./links.ts";
import { type CreateContext, prepareCreate } from "./native-create.ts";
import type { ContainerNetworks } from "./networks.ts";
import type { PendingAttachments } from "./pending-attachments.ts";
import { userOf } from "./request.ts";
import { joinsOf } from "./shared-namespaces.ts";
import type { ContainerTable, Entry } from "./table.ts";

/** Between two looks at a start that another core has begun, in milliseconds. */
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

  /** Everything but the start of the program. After a failure `release` gives back what there is. */
  async prepare(entry: Entry): Promise<void> {
    const { native, context, table, networks } = this.#options;
    const { id } = entry.container;
    const joins = joinsOf(entry.container, table.containers());
    const { image, user } = await this.#imageOf(entry.container);
    const requested = requestedAppArmorProfile(entry.container);
    const appArmorProfile = await context.host.appArmorProfile(requested);
    await this.#resolveNetworks(entry).catch(notNetworked);
    const connection = await this.#despiteDeaths(() => networks.connect(entry.container)).catch(
      notNetworked,
    );
    // The error of an earlier start goes: a daemon that finds the container running takes it over.
    table.change(entry, { ...connection, appArmorProfile, error: "" });
    // It has to know the networks, too.
    await context.records.save(entry.container, false);
    const linked = withLinks(entry.container, table.containers());
    const request = await prepareCreate(context, linked, {
      image,
      user,
      joins,
      files: [],
    });
    const { pid } = await this.#despiteDeaths(async () => {
      if (entry.made) await this.delete(entry);
      entry.made = true;
      return await native.call("create", request);
    });
    table.change(entry, { pid });
    await this.#despiteDeaths(() => this.openAttachments(id));
    await this.#despiteDeaths(() => networks.attach(id)).catch(notNetworked);
  }

  /** Finds the networks that did not exist yet when the container was created or connected. */
  async #resolveNetworks(entry: Entry): Promise<void> {
    const { networks, table } = this.#options;
    const asked = entry.container.host?.endpoints ?? [];
    if (asked.every(({ networkId }) => networkId !== "")) return;
    const found = await Promise.all(
      asked.map((endpoint) =>
        endpoint.networkId === "" ? networks.resolve([endpoint]) : [endpoint],
      ),
    );
    // A name and an id may turn out to be the same network.
    const endpoints = [...new Map(found.flat().map((one) => [one.networkId, one])).values()];
    const { host } = entry.container;
    if (host !== undefined) table.change(entry, { host: { ...host, endpoints } });
  }

  /** Starts the program of a container that is prepared: once, however often the core dies. */
  async start(id: string): Promise<void> {
    const { native, clock } = this.#options;
    await this.#despiteDeaths(async () => {
      for (;;) {
        try {
          await native.call("start", { containerId: id });
          return;
        } catch (error) {
          if (!isNative(error, "conflict")) throw error;
          // A core that has died since has started it, or was about to.
          const { status, startedAtMs } = await native.call("state", { containerId: id });
          if (startedAtMs !== null) return;
          if (status !== "created") throw error;
          await new Promise<void>((next) => clock.wakeAt(after(clock.now(), startPollMs), next));
        }
      }
    });
  }

  #despiteDeaths<T>(step: () => Promise<T>): Promise<T> {
    return despiteDeaths(this.#options.native, this.#options.clock, step);
  }

  /** Connects clients that came before there was a program. */
  async openAttachments(id: string): Promise<void> {
    const { native, attachments } = this.#options;
    await attachments.open(id, async (request) => {
      const { stream } = await native.stream("attach", { containerId: id, ...request });
      return stream;
    });
  }

  /** Gives back networks, volumes and, unless `staysInCore`, what the core has of it; its files stay. */
  async release(entry: Entry, staysInCore = false): Promise<void> {
    const { networks, context, log } = this.#options;
    const { id } = entry.container;
    const isFree = networks.release(id);
    // The next start, or the next meeting with the core, tries again.
    const tell = (error: unknown) =>
      log.warn({ id, error: errorMessage(error) }, "giving back what a container had failed");
    if (!staysInCore) await this.delete(entry).catch(tell);
    await isFree;
    await context.volumes.rest(entry.container);
    if (entry.container.host?.ipcMode === "shareable") {
      await context.records.closeSharedMemory(id).catch(tell);
    }
  }

  /** The core forgets it, and kills it where it runs. */
  async delete(entry: Entry): Promise<void> {
    if (!entry.made) return;
    try {
      await this.#options.native.call("delete", { containerId: entry.container.id, force: true });
    } catch (error) {
      if (!isNative(error, "not-found")) throw error;
    }
    entry.made = false;
  }

  async #imageOf({ imageId, user, spec }: Container) {
    const { images } = this.#options.context;
    const image = images.find(imageId);
    if (image === null) throw failure("not-found", `No such image: ${imageId}`);
    return { image, user: await userOf(images, image, user, spec.groups) };
  }
}

/** Docker's words for a start that its networks prevent. */
function notNetworked(error: unknown): never {
  if (!(error instanceof ShoalError) || error instanceof NativeError) throw error;
  throw failure(error.code, `failed to set up container networking: ${error.message}`, error);
}
