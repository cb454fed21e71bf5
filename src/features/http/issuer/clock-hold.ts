/** Keeps every certificate as it is while the swarm doubts the leader's clock. */
import { type InstantMs, wakeAligned } from "../../../lib/clock.ts";
import { describeClockDoubt } from "../../../model/clock-doubt.ts";
import { updateRow } from "../../../store/actions.ts";
import type { HttpHost } from "../model/host.ts";
import { type IssuerContext, localLane, type Plan } from "./context.ts";

/** How often a doubted clock is judged again. */
const pollMs = 250;

export class ClockHold {
  readonly #context: IssuerContext;
  readonly #onChange: () => void;
  /** The hosts that have been given the reason, and the request that it answered. */
  readonly #answered = new Map<string, InstantMs | null>();
  #cancelPoll: (() => void) | null = null;

  /** `onChange` is called when a doubt has ended, or has become another kind. */
  constructor(context: IssuerContext, onChange: () => void) {
    this.#context = context;
    this.#onChange = onChange;
    context.signal.addEventListener("abort", () => this.#cancelPoll?.());
  }

  /** Returns `plan` if the clock is trusted. Otherwise, its work only stores why the host waits. */
  apply(host: HttpHost, plan: Plan): Plan {
    const doubt = this.#context.findClockDoubt();
    if (doubt === null) return plan;
    if (this.#cancelPoll === null) this.#poll(doubt.kind);
    const request = host.renewalRequestedAt;
    const isAnswered = this.#answered.get(host.id) === request;
    if (!("run" in plan) || doubt.kind === "unmeasured" || isAnswered) return { until: null };
    const issuance = {
      ...host.issuance,
      reason: `the leader's clock ${describeClockDoubt(doubt)}; synchronize it with NTP`,
      // A higher count tells `shoal http renew` that its request has failed.
      failureCount: (host.issuance?.failureCount ?? 0) + (request === null ? 0 : 1),
      nextAttemptAt: null,
    };
    const run = async () => {
      const isStored = await this.#context.write([updateRow("httpHosts", host, { issuance })]);
      if (isStored) this.#answered.set(host.id, request);
    };
    return { lane: localLane, rank: 0, run };
  }

  #poll(kind: string): void {
    const { clock, findClockDoubt } = this.#context;
    this.#cancelPoll = wakeAligned(clock, pollMs, () => {
      if (findClockDoubt()?.kind === kind) return this.#poll(kind);
      this.#cancelPoll = null;
      this.#answered.clear();
      this.#onChange();
    });
  }
}
