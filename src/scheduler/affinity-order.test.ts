import * as fc from "fast-check";
import { expect, test } from "vitest";
import { runToCompletion } from "../lib/steps.ts";
import { aTask } from "../model/testing/rows.ts";
import { orderByAffinity } from "./affinity-order.ts";

/** Orders services that are given as their number and the numbers of those that they require. */
function order(services: readonly (readonly [number, readonly number[]])[]): readonly number[] {
  const groups = services.map(([number, required]) => {
    const serviceLabels = required.length === 0 ? {} : { "shoal.affinity": required.join(",") };
    return [aTask(`${number}`, { serviceName: `${number}`, serviceLabels })];
  });
  return runToCompletion(orderByAffinity(groups)).map(([task]) => Number(task?.id));
}

test("without a cycle, each service comes after those that it requires", async () => {
  const graphs = fc.array(fc.array(fc.nat(9)), { maxLength: 10 }).chain((lists) => {
    const services = lists.map((list, n) => [n, list.filter((other) => other < n)] as const);
    return fc.shuffledSubarray(services, { minLength: services.length });
  });
  await fc.assert(
    fc.property(graphs, (services) => {
      const ordered = order(services);
      expect(ordered.toSorted()).toEqual(services.map(([number]) => number).toSorted());
      for (const [number, required] of services) {
        expect(ordered.slice(0, ordered.indexOf(number))).toEqual(
          expect.arrayContaining([...required]),
        );
      }
    }),
  );
});

test("a service that requires a cycle comes after it", () => {
  expect(
    order([
      [0, [1, 2]],
      [1, [2]],
      [2, [1]],
    ]).at(-1),
  ).toBe(0);
});

test("orders a chain that is deeper than the call stack", () => {
  const numbers = Array.from({ length: 20_000 }, (_, number) => number);
  const services = numbers.map((number) => [number, number === 0 ? [] : [number - 1]] as const);
  expect(order(services.toReversed())).toEqual(numbers);
});
