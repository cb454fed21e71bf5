/**
 * Connects to the manager that serves the dashboard or the registry. All entry nodes prefer the same
 * one, because an upload or a shell exists only on the manager where it began.
 */
import type { Duplex } from "node:stream";
import { after, type Clock, monotonic } from "../../../../lib/clock.ts";
import { failure, ShoalError } from "../../../../lib/errors.ts";
import type { BuiltInRequest } from "../../../../wire/http.ts";
import type { BuiltInTarget } from "../../model/settings.ts";
import { managerCheckIntervalMs, slowFailureMs } from "./limits.ts";

export interface ManagerPickerOptions {
  /** Returns the `host:port` of each manager. */
  readonly listManagers: () => readonly string[];
  /** Rejects with "not-found" if the manager is not configured to serve the target. */
  readonly connect: (address: string, request: BuiltInRequest) => Promise<Duplex>;
  /** Never rejects. */
  readonly isReachable: (address: string) => Promise<boolean>;
  readonly clock: Clock;
}

export class ManagerPicker {
  readonly #options: ManagerPickerOptions;
  readonly #clock: Clock;
  /** The managers whose last connection or check got no answer. */
  readonly #silent = new Set<string>();
  /** The manager of each open connection. */
  readonly #connections = new Map<Duplex, string>();
  #cancelCheck: (() => void) | null = null;
  #isClosed = false;

  constructor(options: ManagerPickerOptions) {
    this.#options = options;
    this.#clock = monotonic(options.clock);
  }

  /** Rejects with a reason that is meant for the public, so it names no node. */
  async connect(name: BuiltInTarget): Promise<Duplex> {
    const sorted = [...this.#options.listManagers()].sort();
    const answering = sorted.filter((address) => !this.#silent.has(address));
    const attempts = [
      ...answering.map((address) => ({ address, needsLeader: true })),
      // A manager without a quorum still explains the outage.
      ...answering.map((address) => ({ address, needsLeader: false })),
      ...sorted.filter((a) => this.#silent.has(a)).map((a) => ({ address: a, needsLeader: false })),
    ];
    const unconfigured = new Set<string>();
    const timedOut = new Set<string>();
    for (const { address, needsLeader } of attempts) {
      if (unconfigured.has(address) || timedOut.has(address)) continue;
      const startedAt = this.#clock.now();
      try {
        return this.#track(await this.#options.connect(address, { name, needsLeader }), address);
      } catch (error) {
        if (error instanceof ShoalError && error.code === "not-found") unconfigured.add(address);
        else if (this.#clock.now() - startedAt >= slowFailureMs) {
          timedOut.add(address);
          this.#silent.add(address);
          this.#scheduleCheck();
        }
      }
    }
    throw failure(
      "unavailable",
      name === "registry" && unconfigured.size > 0
        ? "no reachable manager runs a registry that requires a password; set registry and registry-htpasswd in the settings of a manager's daemon"
        : `no manager can serve the ${name} at the moment; try again`,
    );
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelCheck?.();
  }

  #track(connection: Duplex, address: string): Duplex {
    this.#silent.delete(address);
    this.#connections.set(connection, address);
    connection.once("close", () => this.#connections.delete(connection));
    this.#scheduleCheck();
    return connection;
  }

  #scheduleCheck(): void {
    if (this.#isClosed || this.#silent.size + this.#connections.size === 0) return;
    const at = after(this.#clock.now(), managerCheckIntervalMs);
    this.#cancelCheck ??= this.#clock.wakeAt(at, () => void this.#checkManagers());
  }

  /** TCP needs minutes to give up on a manager that has lost power, and the proxy reuses connections. */
  async #checkManagers(): Promise<void> {
    const { listManagers, isReachable } = this.#options;
    const addresses = new Set([...this.#silent, ...this.#connections.values()]);
    await Promise.all(
      [...addresses].map(async (address) => {
        if (await isReachable(address)) return void this.#silent.delete(address);
        if (!this.#silent.has(address)) return void this.#silent.add(address);
        for (const [connection, peer] of this.#connections) {
          if (peer === address) connection.destroy();
        }
        if (!listManagers().includes(address)) this.#silent.delete(address);
      }),
    );
    this.#cancelCheck = null;
    this.#scheduleCheck();
  }
}
