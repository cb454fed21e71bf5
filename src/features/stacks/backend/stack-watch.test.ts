import { expect, onTestFinished, test } from "vitest";
import { failure } from "../../../lib/errors.ts";
import { defineStack, noOptions, StackFixture } from "./testing/stack-fixture.ts";

async function open() {
  const stack = new StackFixture();
  await stack.deploy("services: {web: {image: 'app:1'}}");
  const end = new AbortController();
  onTestFinished(() => end.abort());
  const { clock } = stack.cluster;
  const readTimes: number[] = [];
  const first = Promise.withResolvers<void>();
  const watch = async () => {
    for await (const _ of stack.backend.stacks.watch("st", end.signal)) {
      readTimes.push(clock.now());
      first.resolve();
    }
  };
  const ended = watch().catch((error: unknown) => error);
  await first.promise;
  const deploy = (name: string, image: string) =>
    stack.backend.stacks.deploy(
      defineStack(`services: {web: {image: '${image}'}}`, false, name),
      noOptions,
    );
  return { stack, clock, readTimes, ended, end, deploy };
}

test("the changes of the stack are read together, and those of another one are not", async () => {
  const { clock, readTimes, deploy, end, ended } = await open();
  await deploy("other", "app:1");
  await clock.advance(1_000);
  expect(readTimes).toHaveLength(1);
  for (const image of ["app:2", "app:3", "app:4"]) await deploy("st", image);
  await clock.advance(500);
  const pauses = readTimes.slice(1).map((at, index) => at - (readTimes[index] ?? 0));
  expect(pauses[0]).toBe(1_000);
  expect(Math.min(...pauses)).toBeGreaterThanOrEqual(50);
  end.abort();
  expect(await ended).toBeUndefined();
});

test("a quiet stack is confirmed every two seconds, until the manager loses its leader", async () => {
  const { stack, clock, readTimes, ended } = await open();
  await clock.advance(4_500);
  expect(readTimes).toHaveLength(3);
  const error = failure("unavailable", "no leader");
  stack.linearize = () => Promise.reject(error);
  await clock.advance(2_000);
  expect([await ended, readTimes.length]).toEqual([error, 3]);
});
