/** The console of the fake backend, in which no service has a task, and every port echoes. */
import { PassThrough } from "node:stream";
import type { Backend } from "../../backend/backend.ts";
import { failure } from "../../lib/errors.ts";

const missing = (noun: string) => (reference: string) =>
  Promise.reject(failure("not-found", `${noun} ${reference} not found`));

export const fakeConsole: Pick<Backend, "console" | "forwarder"> = {
  console: {
    findReadyTask: missing("service"),
    createRun: missing("service"),
    getRun: missing("task"),
    renewRun: missing("task"),
    removeRun: missing("task"),
  },
  forwarder: { connect: async () => new PassThrough() },
};
