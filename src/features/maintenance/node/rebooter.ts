/** Reports whether this node's host requires a reboot, and reboots it when the leader orders that. */
import { abbreviate } from "../../../lib/abbreviate.ts";
import type { Log } from "../../../lib/log.ts";
import type { BootStatus } from "../../../model/node.ts";
import type { RebootOrder } from "../../../wire/session.ts";

export interface RebootableHost {
  readonly bootId: string;
  /** Why the host must not be rebooted from this daemon, or null. */
  readonly problem: string | null;
  isRebootRequired(): boolean;
  /** Returns why the reboot command has failed, or null. */
  reboot(): Promise<string | null>;
}

export class Rebooter {
  readonly #host: RebootableHost;
  readonly #log: Log;
  readonly #onChange: () => void;
  #lastOrderId: string | null = null;
  #failedOrder: BootStatus["failedOrder"];

  constructor(host: RebootableHost, log: Log, onChange: () => void) {
    this.#host = host;
    this.#log = log;
    this.#onChange = onChange;
  }

  describe(): BootStatus {
    const { bootId: id, problem } = this.#host;
    // The files of the host say nothing about a node that only shares them.
    if (problem !== null) return { id, problem };
    return {
      id,
      ...(this.#host.isRebootRequired() && { isRebootRequired: true }),
      ...(this.#failedOrder !== undefined && { failedOrder: this.#failedOrder }),
    };
  }

  /** Ignores an order that is repeated, or that was meant for an earlier boot. */
  async obey({ id, bootId }: RebootOrder): Promise<void> {
    if (bootId !== this.#host.bootId || id === this.#lastOrderId) return;
    this.#lastOrderId = id;
    this.#log.info({}, "the leader has ordered a reboot of this host");
    const error = this.#host.problem ?? (await this.#host.reboot());
    if (error === null) return;
    this.#log.error({ error }, "rebooting the host failed");
    this.#failedOrder = { id, error: abbreviate(error) };
    this.#onChange();
  }
}
