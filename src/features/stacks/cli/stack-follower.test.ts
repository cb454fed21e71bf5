/** The event stream of a stack, from the store to the client. */
import { expect, onTestFinished, test } from "vitest";
import { serve } from "../../../api/testing/serve.ts";
import type { Cli } from "../../../cli/cli.ts";
import { EngineClient } from "../../../cli/client.ts";
import { failure } from "../../../lib/errors.ts";
import { StackFixture } from "../backend/testing/stack-fixture.ts";
import { StackFollower } from "./stack-follower.ts";
import { fetchHistory, fetchStack, type StackState } from "./stack-state.ts";

async function open() {
  const stack = new StackFixture();
  const { services, tasks, stacks, networks } = stack.backend;
  const counts = { streams: 0 };
  const watch: typeof stacks.watch = (...args) => {
    counts.streams += 1;
    return stacks.watch(...args);
  };
  const parts = { services, tasks, networks, stacks: { ...stacks, watch } };
  const server = await serve(undefined, (backend) => ({ ...backend, ...parts }));
  const engine = new EngineClient({ kind: "unix", host: "unix://test", path: server.socketPath });
  const cli = { engine: () => engine, now: Date.now, signal: new AbortController().signal } as Cli;
  const follower = new StackFollower(cli, "st");
  onTestFinished(() => {
    follower.close();
    engine.close();
    return server.close();
  });
  await stack.deploy("services: {web: {image: 'app:1'}, db: {image: 'db:1'}}");
  /** Lets the stream's pauses pass until the follower knows what a poll finds. */
  const expectCurrent = () =>
    expect
      .poll(
        async () => {
          await stack.cluster.clock.advance(2_000);
          const followed = [await follower.readHistory(), flatten(await follower.readState())];
          const polled = [await fetchHistory(cli, "st"), flatten(await fetchStack(cli, "st"))];
          return JSON.stringify(followed) === JSON.stringify(polled);
        },
        { timeout: 20_000 },
      )
      .toBe(true);
  return { stack, follower, counts, expectCurrent };
}

function flatten({ services, getTasks }: StackState) {
  return services.map((service) => {
    const { current, outdated } = getTasks(service);
    return [service, current.toSorted((a, b) => a.ID.localeCompare(b.ID)), outdated];
  });
}

test("one request follows updates and removals", async () => {
  const { stack, follower, counts, expectCurrent } = await open();
  await expectCurrent();
  await stack.deploy("services: {web: {image: 'app:2', deploy: {replicas: 3}}}", true);
  await expectCurrent();
  const { services } = await follower.readState();
  expect([services.map(({ Spec }) => Spec.Name), counts.streams]).toEqual([["st_web"], 1]);
});

test("a follower forgets the state while there is no leader, and then follows again", async () => {
  const { stack, follower, expectCurrent } = await open();
  await expectCurrent();
  stack.linearize = () => Promise.reject(failure("unavailable", "no leader"));
  const read = async () => {
    await stack.cluster.clock.advance(2_000);
    return await follower.readHistory().catch((error: unknown) => error);
  };
  await expect.poll(read, { timeout: 20_000 }).toMatchObject({ status: 503 });
  stack.linearize = async () => {};
  await stack.deploy("services: {web: {image: 'app:2'}}");
  await expectCurrent();
});
