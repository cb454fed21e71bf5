/** Runs the leader's notifier on a store, with a clock that the test moves. */
import { silentLog } from "../../../../lib/log.ts";
import { runToCompletion } from "../../../../lib/steps.ts";
import { nextTurn } from "../../../../lib/time-slices.ts";
import { createTestRandom } from "../../../../manager/testing/random.ts";
import { instant } from "../../../../model/testing/rows.ts";
import type { ActionGroup } from "../../../../store/types.ts";
import { Swarm } from "../../detection/testing/swarm.ts";
import type { ReceiverSpec } from "../../model/alert.ts";
import type { NotifierContext, Send } from "../context.ts";
import { LeaderNotifier } from "../leader.ts";

const stepMs = 2_000;

export class TestLeader {
  readonly swarm: Swarm;
  readonly #notifier: LeaderNotifier;
  #sending: Promise<unknown> = Promise.resolve();

  constructor(send: Send, spec: Partial<ReceiverSpec> = {}) {
    const swarm = new Swarm(spec);
    const raft = {
      isLeader: () => true,
      admits: () => true,
      status: () => ({ id: "r", membership: { voters: ["r"] }, progress: [] }),
      diskStatus: () => ({ state: "ok", error: null, mode: "open", peers: new Map() }),
      propose: async (groups: readonly ActionGroup[]) => swarm.commit(...groups.flat()),
    };
    const context = {
      store: swarm.store,
      raft,
      clock: { now: () => swarm.now },
      random: createTestRandom(),
      log: silentLog,
      runSteps: async (steps) => runToCompletion(steps),
      send: (delivery) => {
        const sent = send(delivery);
        this.#sending = sent.catch(() => {});
        return sent;
      },
    } satisfies Pick<NotifierContext, "runSteps" | "send"> & Record<string, unknown>;
    this.swarm = swarm;
    this.#notifier = new LeaderNotifier(context as unknown as NotifierContext, 1);
  }

  async pass(minutes: number): Promise<void> {
    for (let passedMs = 0; passedMs < minutes * 60_000; passedMs += stepMs) {
      this.swarm.now = instant(this.swarm.now + stepMs);
      await this.#notifier.pass();
      await this.#sending;
      await nextTurn();
    }
  }
}
