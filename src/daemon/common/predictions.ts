/** Runs the rehearsals of this daemon in time slices, and limits their number and duration. */
import { failure } from "../../lib/errors.ts";
import { Semaphore } from "../../lib/semaphore.ts";
import type { Steps } from "../../lib/steps.ts";
import { concurrentRehearsalsMax, rehearsalMsMax } from "../../manager/rehearsal/limits.ts";
import type { View } from "../../store/types.ts";
import type { StoreAccess } from "./store-access.ts";

const rehearsals = new Semaphore(concurrentRehearsalsMax);

/** `steps` reads all rows, so it must filter its result for a user who is limited to some stacks. */
export function predict<T>(
  store: Pick<StoreAccess, "readAll">,
  steps: (view: View) => Steps<T>,
  signal?: AbortSignal,
): Promise<T> {
  return rehearsals.run(async () => {
    signal?.throwIfAborted();
    return await store.readAll((view) => withDeadline(steps(view)), signal);
  });
}

function* withDeadline<T>(steps: Steps<T>): Steps<T> {
  const deadline = performance.now() + rehearsalMsMax;
  for (let step = steps.next(); ; step = steps.next()) {
    if (step.done === true) return step.value;
    if (performance.now() > deadline) {
      throw failure(
        "invalid",
        `cannot predict the outcome within ${rehearsalMsMax / 1_000} seconds; nothing was changed; check fewer replicas, services or nodes at a time`,
      );
    }
    yield;
  }
}
