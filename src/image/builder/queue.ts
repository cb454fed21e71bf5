/** Lets the confined builds of a node run one at a time, and tells each its place. */

import type { BuildLine } from "../../backend/builds.ts";
import { abortable } from "../../lib/abortable.ts";
import { after, type Clock } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";

/** @limit Builds: Builds that run or wait on one node. */
const queuedBuildsMax = 32;
/** @limit Builds: Wait of a build for its turn, in milliseconds. */
const queueMsMax = 7_200_000;

export class BuildQueue {
  readonly #clock: Clock;
  /** The first build is running. Each is woken when a build leaves. */
  readonly #builds: { wake: () => void; readonly hasLowPriority: boolean }[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Resolves when it is the build's turn, with the function that ends it. */
  async enter(
    emit: (line: BuildLine) => Promise<void>,
    signal: AbortSignal,
    hasLowPriority = false,
  ): Promise<() => void> {
    if (this.#builds.length >= queuedBuildsMax) {
      throw failure(
        "unavailable",
        `the node already has ${queuedBuildsMax} builds; try again later`,
      );
    }
    const build = { wake: () => {}, hasLowPriority };
    const predecessor = this.#builds.findLastIndex(
      (other, place) => place === 0 || hasLowPriority || !other.hasLowPriority,
    );
    this.#builds.splice(predecessor + 1, 0, build);
    const leave = () => {
      this.#builds.splice(this.#builds.indexOf(build), 1);
      for (const { wake } of this.#builds) wake();
    };
    const timeout = new AbortController();
    const message = `the build has waited ${queueMsMax / 60_000} minutes for earlier builds; try again later`;
    const cancel = this.#clock.wakeAt(after(this.#clock.now(), queueMsMax), () =>
      timeout.abort(failure("unavailable", message)),
    );
    const either = AbortSignal.any([signal, timeout.signal]);
    try {
      for (
        let place = this.#builds.indexOf(build);
        place > 0;
        place = this.#builds.indexOf(build)
      ) {
        const name = `waiting for earlier builds: place ${place} in the queue`;
        const step = { step: `queue-${place}`, name, error: "" };
        await emit({ text: `${name}\n` });
        await emit({ ...step, state: "running" });
        while (this.#builds.indexOf(build) === place) {
          const woken = new Promise<void>((resolve) => {
            build.wake = resolve;
          });
          await abortable(woken, either);
        }
        await emit({ ...step, state: "done" });
      }
      return leave;
    } catch (error) {
      leave();
      throw error;
    } finally {
      cancel();
    }
  }
}
