/** Runs the alerts of one manager. It is apart from the controllers, so it can delay none of them. */
import { wakeAligned } from "../../../lib/clock.ts";
import { errorMessage, ShoalError } from "../../../lib/errors.ts";
import type { OutageJson } from "../model/status.ts";
import type { NotifierContext } from "./context.ts";
import { LeaderNotifier } from "./leader.ts";
import { OutageWatch } from "./outage.ts";

const passIntervalMs = 2_000;

export class Notifier {
  readonly #context: NotifierContext;
  readonly outage: Pick<OutageWatch, "alert"> & { describe(): OutageJson };
  #leader: LeaderNotifier | null = null;

  /** It runs until the context's signal is aborted. */
  constructor(context: NotifierContext) {
    this.#context = context;
    const outage = new OutageWatch(context);
    this.outage = outage;
    void this.#repeat(() => outage.pass());
    void this.#repeat(() => this.#lead());
  }

  async #lead(): Promise<void> {
    const { raft } = this.#context;
    const term = raft.isLeader() ? raft.status().term : null;
    if (term === null) this.#leader = null;
    else if (this.#leader?.term !== term) this.#leader = new LeaderNotifier(this.#context, term);
    await this.#leader?.pass();
  }

  async #repeat(pass: () => Promise<void>): Promise<void> {
    const { clock, signal, log } = this.#context;
    while (!signal.aborted) {
      await pass().catch((error: unknown) => {
        // Without a leader, the next pass tries again.
        if (error instanceof ShoalError && error.code === "unavailable") return;
        log.error({ error: errorMessage(error) }, "evaluating the alerts failed");
      });
      await new Promise<void>((resolve) => wakeAligned(clock, passIntervalMs, resolve));
    }
  }
}
