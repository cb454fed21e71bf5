/** Event streams for the tests whose simulated clock moves only when the stack is read. */
import { setTimeout as sleep } from "node:timers/promises";
import { fakeStacks } from "../../../../api/testing/fake-stacks.ts";
import type { StackBackend } from "../../../../backend/stacks.ts";

const readIntervalMs = 100;

/** Reads the stack again after a pause in real time. */
export function withTimedEvents(stacks: StackBackend): StackBackend {
  return {
    ...stacks,
    async *watch(_name, signal) {
      for (; !signal.aborted; await sleep(readIntervalMs)) yield;
    },
  };
}

/** Answers with status 404, as an earlier release does, so that the client polls. */
export function withoutEvents(stacks: StackBackend): StackBackend {
  return { ...stacks, watch: fakeStacks.watch };
}
