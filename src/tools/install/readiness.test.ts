import { expect, test } from "vitest";
import { describeReadiness } from "./readiness.ts";
import type { Api } from "./server.ts";

/** Each request for the swarm's state gets the next count, and the last one stays. */
async function finish(counts: number[], waitMsMax?: number): Promise<readonly string[]> {
  const json = async () => ({
    Swarm: { UncopiedImages: counts.length > 1 ? counts.shift() : counts[0] },
  });
  const lines: string[] = [];
  const report = (line: string) => lines.push(line);
  const { signal } = new AbortController();
  report(await describeReadiness({ json } as unknown as Api, report, signal, waitMsMax));
  return lines;
}

test("the swarm is ready once its images have their copies", async () => {
  expect(await finish([])).toEqual(["The swarm is ready."]);
  expect(await finish([2, 0])).toEqual([expect.stringMatching(/^Copying/), "The swarm is ready."]);
});

test("a swarm whose copies are late is not called ready", async () => {
  expect((await finish([2], 0)).at(-1)).toBe(
    'The swarm is running, but 2 images of its services have no second copy yet. Keep all servers until "shoal info" no longer warns about that.',
  );
});
