/** Reads the stacks for the overview, with their end dates and their latest revisions. */
import type { StackBackend } from "../backend/stacks.ts";
import { getStack } from "../features/access/model/user.ts";
import { eachInSteps } from "../lib/steps.ts";
import { runInSlices } from "../lib/time-slices.ts";
import type { Service } from "../model/service.ts";
import type { StackRow } from "./page/overview.ts";

/** The outcome of a revision is computed from all of its services, which is too much for every poll. */
const readIntervalMs = 2_000;

export class StackRowReader {
  readonly #backend: StackBackend;
  #rows: ReadonlyMap<string, StackRow> = new Map();
  #readAt = Number.NEGATIVE_INFINITY;

  constructor(backend: StackBackend) {
    this.#backend = backend;
  }

  /** Returns the previous rows if they are recent and include the stacks of all `services`. */
  async read(services: readonly Service[], now: number): Promise<ReadonlyMap<string, StackRow>> {
    const isKnown = ({ spec }: Service) => {
      const stack = getStack(spec.labels);
      return !stack || this.#rows.has(stack);
    };
    if (Math.abs(now - this.#readAt) < readIntervalMs && services.every(isKnown)) return this.#rows;
    const [stacks, revisions] = await Promise.all([
      this.#backend.list(),
      this.#backend.latestRevisions(),
    ]);
    const rows = new Map<string, StackRow>();
    await runInSlices(
      eachInSteps(stacks, ({ Name: name, ExpiresAt: expiresAt }) =>
        rows.set(name, { name, expiresAt, latest: revisions.get(name) ?? null }),
      ),
    );
    this.#rows = rows;
    this.#readAt = now;
    return rows;
  }
}
