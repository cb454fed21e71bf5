/** Notifies the open requests of a user when the user's certificate or rights stop being valid. */
import type { Principal } from "../../../backend/requests.ts";
import { after, type Clock } from "../../../lib/clock.ts";
import type { SwarmNode } from "../../../membership/swarm-node.ts";
import { authenticate } from "../control/authenticate.ts";

/** The interval at which expiry and the manager's contact with the quorum are checked. */
const recheckIntervalMs = 1_000;

interface Watch {
  readonly principal: Principal;
  readonly onChange: () => void;
}

export class PrincipalWatcher {
  readonly #swarm: Pick<SwarmNode, "manager" | "onManager">;
  readonly #clock: Clock;
  readonly #watches = new Set<Watch>();
  #isRecheckPending = false;

  constructor(swarm: Pick<SwarmNode, "manager" | "onManager">, clock: Clock) {
    this.#swarm = swarm;
    this.#clock = clock;
    let unwatch = () => {};
    swarm.onManager((manager) => {
      unwatch();
      unwatch =
        manager?.store.watch(({ changes }) => {
          if (changes.some(({ table }) => table === "users" || table === "issuers"))
            this.#notifyInvalid();
        }) ?? (() => {});
      if (manager === null) this.#notify([...this.#watches]);
    });
  }

  watch(principal: Principal, onChange: () => void): () => void {
    const watch = { principal, onChange };
    this.#watches.add(watch);
    this.#scheduleRecheck();
    return () => this.#watches.delete(watch);
  }

  #scheduleRecheck(): void {
    if (this.#isRecheckPending || this.#watches.size === 0) return;
    this.#isRecheckPending = true;
    this.#clock.wakeAt(after(this.#clock.now(), recheckIntervalMs), () => void this.#recheck());
  }

  /** A manager that is cut off from the others would not learn of a revocation, so it ends all watches. */
  async #recheck(): Promise<void> {
    this.#notifyInvalid();
    const watches = [...this.#watches];
    try {
      if (watches.length > 0) await this.#swarm.manager().raft.linearize();
    } catch {
      this.#notify(watches);
    }
    this.#isRecheckPending = false;
    this.#scheduleRecheck();
  }

  #notifyInvalid(): void {
    this.#notify([...this.#watches].filter(({ principal }) => !this.#isUnchanged(principal)));
  }

  #notify(watches: readonly Watch[]): void {
    for (const watch of watches) {
      if (this.#watches.delete(watch)) watch.onChange();
    }
  }

  #isUnchanged({ user, credential }: Principal): boolean {
    try {
      const view = this.#swarm.manager().store.view();
      const current = authenticate(view, credential, this.#clock.now()).user;
      return current === user || JSON.stringify(current.spec) === JSON.stringify(user.spec);
    } catch {
      return false;
    }
  }
}
