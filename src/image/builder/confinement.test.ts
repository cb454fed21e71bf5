import { expect, test } from "vitest";
import { readCreateRequest } from "../../api/convert/create-container.ts";
import type { BuildLine, BuildRequest } from "../../backend/builds.ts";
import { abortable } from "../../lib/abortable.ts";
import { createTestClock } from "../../manager/testing/clock.ts";
import { Confinement, type StepGuard } from "./confinement.ts";

const mebibyte = 1024 * 1024;
type Emit = (line: BuildLine) => Promise<void>;

function setUp(changes: Partial<BuildRequest> = {}) {
  const container = createRequest({});
  const build = { tags: [], platform: "linux/amd64", container, ...changes };
  const clock = createTestClock();
  const node = { memory: 1_000 * mebibyte, swap: 0, disk: 500 * mebibyte, refusesForks: false };
  const actions: string[] = [];
  const garbage = { bytes: 0 };
  const room = {
    async collectIfLow() {
      actions.push("collect");
      node.disk += garbage.bytes;
    },
    freeMemoryBytes: () => node.memory,
    freeSwapBytes: () => node.swap,
    freeProcessIds: () => 1_000,
    readDisk: async () => ({ sizeBytes: 1_000 * mebibyte, availableBytes: node.disk }),
    hasReachedProcessLimit: () => node.refusesForks,
  };
  const confinement = new Confinement({
    room,
    control: {
      pause: async (id) => void actions.push(`pause ${id}`),
      unpause: async (id) => void actions.push(`unpause ${id}`),
    },
    clock,
    container: async () => ({ oomKilled: true }),
  });
  const lines: string[] = [];
  const run = <T>(
    work: (guard: StepGuard, emit: Emit) => Promise<T>,
    signal = new AbortController().signal,
  ) =>
    confinement.run(
      { ...build, signal } as BuildRequest,
      { scope: "shop", allowsHostNetwork: false },
      async (line) => void ("text" in line && lines.push(line.text.slice(0, 80))),
      (request, emit, guard) => abortable(work(guard, emit), request.signal),
    );
  return { clock, node, lines, run, actions, garbage };
}

const forever = () => new Promise<void>(() => {});
const createRequest = (HostConfig: object) => ({
  ...readCreateRequest({ Image: "scratch", HostConfig }, { cpus: 1, cgroupVersion: "2" }).request,
  name: "",
  platform: null,
});

test("a step gets the limits, whatever it asks for", async () => {
  const { run, node } = setUp();
  const greedy = createRequest({
    Memory: 1e12,
    MemorySwap: -1,
    CpuShares: 9_000,
    CgroupParent: "/",
  });
  expect(await run(async (guard) => guard.limit(greedy))).toMatchObject({
    spec: { oomScoreAdj: 1_000 },
    limits: { memoryBytes: 750 * mebibyte, pids: 250 },
    host: { cgroupParent: "", resources: { cpuShares: 2, memorySwapBytes: 750 * mebibyte } },
  });
  const onHost = createRequest({ NetworkMode: "host" });
  await expect(run(async (guard) => guard.limit(onHost))).rejects.toThrow("grant host-network");
  await expect(run((guard) => guard.onExited("a", 137))).rejects.toThrow("ran out of memory");
  node.memory = 140 * mebibyte;
  await expect(run(async (guard) => guard.limit(greedy))).rejects.toThrow("has only");
});

test.each([
  [0, 750, 750 + 1_500],
  [100, 100, 200],
])(
  "with swap space, --memory %d gives %d MiB of RAM and %d MiB in all",
  async (asked, ram, sum) => {
    const { run, node } = setUp();
    node.swap = 2_000 * mebibyte;
    const request = createRequest({ Memory: asked * mebibyte });
    expect(await run(async (guard) => guard.limit(request))).toMatchObject({
      limits: { memoryBytes: ram * mebibyte },
      host: { resources: { memorySwapBytes: sum * mebibyte } },
    });
  },
);

test.each([
  [
    [],
    0,
    /no swap space.*add swap space.*"image: shop_web:1".*=linux.amd64 docker compose build SERVICE", "docker save -o image.tar shop_web:1"/,
  ],
  [
    ["shop_web:2"],
    0,
    /there with --platform linux.amd64, .* shop_web:2" and "shoal load -i image.tar"$/,
  ],
  [["shop_web:2"], 100, /; raise --memory$/],
])(
  "a build of %j with --memory %d that runs out of memory has a way out",
  async (tags, asked, advice) => {
    const container = createRequest({ Memory: asked * mebibyte });
    const repository = tags.length === 0 && { repository: "shop_web" };
    const confinement = { scope: "shop", allowsHostNetwork: false, ...repository };
    const building = setUp({ tags, container, confinement }).run((guard) => {
      guard.limit(container);
      return guard.onExited("a", 137);
    });
    await expect(building).rejects.toThrow(advice);
  },
);

test.each([
  ["ran out of disk space", { disk: 60 * mebibyte }, 1_000],
  ["ran out of processes", { refusesForks: true }, 1_000],
  ["limit of 60 minutes", {}, 3_600_000],
])("a running build is stopped: %s", async (message, change, durationMs) => {
  const { run, node, clock } = setUp();
  const outcome = run(async (guard) => {
    guard.onStarted("a");
    await forever();
  }).catch((error: Error) => error.message);
  await clock.runUntil(() => false, 1_000);
  Object.assign(node, change);
  await clock.advance(durationMs);
  expect(await outcome).toContain(message);
});

test("builds run in order, and one that is cancelled leaves the queue", async () => {
  const { run, lines, clock } = setUp();
  const [first, second] = [new AbortController(), new AbortController()];
  const earlier = [first, second].map(({ signal }) => run(forever, signal).catch(() => "ended"));
  const third = run(async () => "built");
  await clock.advance(1);
  second.abort();
  await clock.advance(1);
  expect(lines.map((line) => /place (\d)/.exec(line)?.[1])).toEqual(["1", "2", "1"]);
  first.abort();
  expect(await Promise.all([...earlier, third])).toEqual(["ended", "ended", "built"]);
});

test("output beyond the limit is dropped with one notice", async () => {
  const { run, lines } = setUp();
  const line = { outputStep: "1", text: "x".repeat(6 * mebibyte), stream: "stdout" } as const;
  await run(async (_guard, emit) => {
    for (let count = 0; count < 5; count++) await emit(line);
  });
  expect(lines.slice(2)).toEqual([expect.stringContaining("the rest is not shown")]);
});

test("a step on a low disk is paused while the node makes room, and then continues", async () => {
  const { run, clock, node, actions, garbage } = setUp();
  const attempt = ["pause step", "collect", "unpause step"];
  await run(async (guard) => {
    guard.onStarted("step");
    [node.disk, garbage.bytes] = [60 * mebibyte, 40 * mebibyte];
    await clock.advance(2_000);
    // The disk has stayed low, so only the reserve causes another attempt.
    expect(actions).toEqual(attempt);
    node.disk = 60 * mebibyte;
    await clock.advance(2_000);
  });
  expect(actions).toEqual([...attempt, ...attempt]);
});
