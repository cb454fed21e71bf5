/** Decides which of the host's IDs a new container gets. */

import { errorMessage, failure } from "../../lib/errors.ts";
import { isDeniedByKernel, isUnmappableMount } from "../../lib/system-errors.ts";
import type { Container } from "../../model/container.ts";
import {
  type IdMapping,
  idsPerNamespace,
  type UserNamespaceRequest,
  type UserNamespaceSupport,
} from "../../model/user-namespace.ts";
import { KeyedQueue } from "../keyed-queue.ts";
import { needsHostIds } from "./conflicts.ts";
import { type ReservedIds, rangesMax, selectRange } from "./id-ranges.ts";

const listedNamesMax = 5;

export interface UserNamespaceHost {
  support(): Promise<UserNamespaceSupport>;
  /** Tests the host again. It never rejects. */
  recheck(): Promise<void>;
  readReservedIds(): Promise<readonly ReservedIds[]>;
  /** Returns the first host ID of each owner, in the order in which they were saved. */
  loadRanges(): Promise<Map<string, number>>;
  saveRanges(ranges: ReadonlyMap<string, number>): Promise<void>;
}
export interface UserNamespacesOptions {
  readonly host: UserNamespaceHost;
  readonly remap: IdMapping | undefined;
  readonly containers: () => readonly Container[];
}

export class UserNamespaces {
  readonly #options: UserNamespacesOptions;
  readonly #queue = new KeyedQueue();
  #onRecheck: () => void = () => {};
  #remembered: Map<string, number> | null = null;
  #reserved: readonly ReservedIds[] | null = null;

  constructor(options: UserNamespacesOptions) {
    this.#options = options;
  }

  async support(): Promise<UserNamespaceSupport> {
    const { host, remap } = this.#options;
    return { ...(await host.support()), ...(remap && { isRemapped: true }) };
  }

  /** Sets the listener that is called when `support` may have changed. */
  onRecheck(listener: () => void): void {
    this.#onRecheck = listener;
  }

  /** Returns undefined for the host's IDs. Throws if the node cannot satisfy the request. */
  async mappingFor(request: UserNamespaceRequest | undefined): Promise<IdMapping | undefined> {
    if (request === undefined) return this.#options.remap;
    if (request.kind === "host") return undefined;
    const { problem } = await this.support();
    if (problem !== null) {
      throw failure("failed-precondition", `this node cannot create a user namespace: ${problem}`);
    }
    const hostId = await this.#queue.run("", () => this.#assign(request.owner));
    const ranges = [{ containerId: 0, hostId, size: idsPerNamespace }];
    return { uids: ranges, gids: ranges };
  }

  /** Returns the fields for the record of a new container, which keeps its IDs for life. */
  async resolve(
    request: UserNamespaceRequest | undefined,
  ): Promise<Pick<Container, "userNamespace" | "idMapping">> {
    const idMapping = await this.mappingFor(request);
    return { ...(request && { userNamespace: request }), ...(idMapping && { idMapping }) };
  }

  /**
   * Returns the error to report after the core has failed to create a container. The host may have
   * lost its support, and then must get no further task.
   */
  handleFailure(container: Container, error: unknown): unknown {
    if (container.idMapping === undefined) return error;
    void this.#options.host.recheck().then(this.#onRecheck);
    if (isUnmappableMount(error)) return needsHostIds(container, errorMessage(error));
    if (!isDeniedByKernel(error)) return error;
    const hint =
      "in a user namespace, some sysctls are read-only, and a mount point within a bind mount must already exist";
    return needsHostIds(container, `${errorMessage(error)}; ${hint}`);
  }

  /** Returns the warnings for `docker info`. */
  warnings(): readonly string[] {
    const { remap, containers } = this.#options;
    if (remap === undefined) return [];
    const names = containers()
      .filter(({ host, state }) => (host ? host.usernsMode !== "host" : state === "running"))
      .filter(({ idMapping, userNamespace }) => !idMapping && !userNamespace)
      .map(({ name }) => name);
    if (names.length === 0) return [];
    const more = names.length > listedNamesMax ? ` and ${names.length - listedNamesMax} more` : "";
    return [
      `WARNING: These containers were created before "userns-remap" was set, and have the host's IDs until they are replaced: ${names.slice(0, listedNamesMax).join(", ")}${more}.`,
    ];
  }

  async #assign(owner: string): Promise<number> {
    const { host, containers } = this.#options;
    const remembered = this.#remembered ?? (await host.loadRanges());
    if (this.#reserved === null || !remembered.has(owner)) {
      this.#reserved = await host.readReservedIds();
    }
    const inUse = new Map<string, number>();
    for (const { userNamespace, idMapping } of containers()) {
      const range = idMapping?.uids[0];
      if (range && userNamespace?.kind === "private") inUse.set(userNamespace.owner, range.hostId);
    }
    const hostId = selectRange(owner, { remembered, inUse, reserved: this.#reserved });
    if (hostId === null) {
      throw failure(
        "failed-precondition",
        `choosing IDs for ${owner}: all ${rangesMax} ranges belong to other containers, or are listed in /etc/subuid or /etc/subgid; remove stacks from this node, or shorten those entries`,
      );
    }
    const others = [...remembered].filter(([name, id]) => name !== owner && id !== hostId);
    const next = new Map(others).set(owner, hostId);
    if (remembered.get(owner) !== hostId) await host.saveRanges(next);
    this.#remembered = next;
    return hostId;
  }
}
