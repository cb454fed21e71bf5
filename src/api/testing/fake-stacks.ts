/** A stack backend without stacks. The tests of stacks use the real one. */
import type { StackBackend } from "../../backend/stacks.ts";
import { failure } from "../../lib/errors.ts";

const notFound = async (): Promise<never> => {
  throw failure("not-found", "nothing found in stack");
};

export const fakeStacks: StackBackend = {
  list: async () => [],
  beginPeriod: notFound,
  remove: notFound,
  plan: notFound,
  review: notFound,
  deploy: notFound,
  planRollback: notFound,
  rollBack: notFound,
  abort: notFound,
  promote: notFound,
  latestRevisions: async () => new Map(),
  history: notFound,
  async *watch() {
    yield await notFound();
  },
  revision: notFound,
  file: notFound,
  planService: notFound,
  serviceHistory: notFound,
  rollBackService: notFound,
};
