/**
 * Keeps a task that waits for a mount, a device or a log receiver from occupying one of the node's
 * slots for starting tasks. The operation continues in the background, and its caller gets
 * "unavailable" with the reason. The task runner reports that reason and calls again.
 */
import { after, type Clock } from "../../lib/clock.ts";
import { failure } from "../../lib/errors.ts";

/** How long a task waits in its slot before its status reports the wait. */
export const slowStepMs = 1_000;

/** Runs a step that depends on something outside Shoal. `subject` completes "waiting for". */
export type WaitFor = <T>(subject: string, step: () => Promise<T>) => Promise<T>;

/** For callers that can wait until the step reaches its own deadline. */
export const waitInForeground: WaitFor = (_subject, step) => step();

export function describePathWait(path: string | null): string {
  return `${path}: its file system has not responded yet`;
}

interface Operation {
  readonly result: Promise<unknown>;
  readonly abort: AbortController;
  isSettled: boolean;
  /** What the operation has been waiting for, if that has taken too long. */
  slowSubject: string | null;
  onSlow: () => void;
}

export class SlowSteps {
  readonly #clock: Clock;
  /** The operations whose result has not been returned yet, keyed by container ID. */
  readonly #operations = new Map<string, Operation>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Starts `work` unless an earlier call for this container has, and returns its result. */
  async run<T>(
    id: string,
    work: (waitFor: WaitFor, signal: AbortSignal) => Promise<T>,
  ): Promise<T> {
    const operation = this.#operations.get(id) ?? this.#start(id, work);
    if (operation.slowSubject === null) {
      await new Promise<void>((resolve) => {
        operation.onSlow = resolve;
        operation.result.then(operation.onSlow, operation.onSlow);
      });
    }
    if (!operation.isSettled && operation.slowSubject !== null) {
      throw failure("unavailable", `waiting for ${operation.slowSubject}`);
    }
    if (this.#operations.get(id) === operation) this.#operations.delete(id);
    return (await operation.result) as T;
  }

  /** Cancels the container's operation. Returns true if it is still running and cleans up itself. */
  cancel(id: string): boolean {
    const operation = this.#operations.get(id);
    if (operation === undefined) return false;
    operation.abort.abort(failure("conflict", `the creation of container ${id} was canceled`));
    if (operation.isSettled) this.#operations.delete(id);
    return !operation.isSettled;
  }

  #start(id: string, work: (waitFor: WaitFor, signal: AbortSignal) => Promise<unknown>): Operation {
    const abort = new AbortController();
    const waitFor: WaitFor = async (subject, step) => {
      abort.signal.throwIfAborted();
      // Do not let each of many tasks wait in its slot for the same thing.
      const isKnownSlow = [...this.#operations.values()].some(
        ({ slowSubject }) => slowSubject === subject,
      );
      const deadline = after(this.#clock.now(), isKnownSlow ? slowStepMs / 20 : slowStepMs);
      const cancelTimer = this.#clock.wakeAt(deadline, () => {
        operation.slowSubject = subject;
        operation.onSlow();
      });
      try {
        return await step();
      } finally {
        cancelTimer();
        operation.slowSubject = null;
      }
    };
    const result = work(waitFor, abort.signal).finally(() => {
      operation.isSettled = true;
      if (abort.signal.aborted) this.#operations.delete(id);
    });
    // The error is thrown by the next call.
    result.catch(() => {});
    const operation: Operation = {
      result,
      abort,
      isSettled: false,
      slowSubject: null,
      onSlow: () => {},
    };
    this.#operations.set(id, operation);
    return operation;
  }
}
