/** Sends each kind of traffic between each pair of node kinds. The short form has three nodes. */
import { beforeAll, expect, test } from "vitest";
import { isLong } from "../lib/command.ts";
import { testSwarm } from "../lib/test-swarm.ts";
import { secretText } from "./pair-checks.ts";
import { capture, checksOn, runShoal } from "./site.ts";

const kinds = ["nat", "random-nat", ...(isLong ? ["nat", "ipv6-only", "none"] : [])];
const registry = "127.0.0.1:5000";
const flags = ["--mesh", "--behind", kinds.join(), "--engine-opt", `registry=${registry}`];
const swarm = testSwarm("pairs", 1, kinds.length, ...flags);
const checks = checksOn(swarm, swarm.machines);
const longMs = 600_000;

beforeAll(
  () => swarm.explained(() => checks.deploy({ hasRoutes: isLong }, "--opt", "encrypted")),
  180_000,
);

test("nodes talk directly where their routers allow it, and otherwise through the manager", async () => {
  const kindOf = (node: string) => kinds[swarm.workers.indexOf(node)] ?? "manager";
  const typeOf = (...pair: string[]) => {
    if (pair.includes("manager") || pair.includes("none")) return "direct";
    return pair.every((kind) => kind === "nat") ? "direct" : "relayed";
  };
  const expected = swarm.machines.flatMap((from) =>
    swarm.machines.flatMap((to) =>
      to === from ? [] : [[`${from} ${to}`, typeOf(kindOf(from), kindOf(to))]],
    ),
  );
  await expect
    .poll(() => checks.pathTypes(), { timeout: 45_000 })
    .toEqual(Object.fromEntries(expected));
  const { out } = await runShoal(swarm, "node", "paths", "pairs-w1");
  expect(out).toMatch(/^pairs-w1 +pairs-w2 +relayed +pairs-m1 +[\d.]+ms /m);
});

test("virtual IPs and exec work, and a capture holds no plain text", {
  timeout: longMs,
}, async () => {
  const packets = await capture(swarm, () => checks.checkVirtualIpsAndExec());
  expect(packets.length).toBeGreaterThan(1_000_000);
  expect(packets.includes(secretText)).toBe(false);
});

test("logs work", () => checks.checkLogs());

test("the routing mesh works", { timeout: longMs }, () => checks.checkIngress());

test.runIf(isLong)("HTTPS routes work", { timeout: longMs }, () => checks.checkHttps());

test.runIf(isLong)("images are copied", { timeout: longMs }, () =>
  swarm.explained(() => checks.checkImageCopies(registry)),
);

test.runIf(isLong)("volumes move, and not as plain text", { timeout: longMs }, async () => {
  const packets = await capture(swarm, () => swarm.explained(() => checks.checkVolumeMoves()));
  expect(packets.includes(secretText)).toBe(false);
});

test.runIf(isLong)("the doctor finds nothing, and the mesh cannot be switched off", async () => {
  expect(await runShoal(swarm, "network", "doctor")).toMatchObject({ code: 0 });
  const { code, err } = await runShoal(swarm, "swarm", "update", "--mesh", "off");
  expect([code, err]).toEqual([1, expect.stringContaining("switching the mesh off: node pairs-")]);
  const promotion = await swarm.dockerRun("pairs-m1", ["node", "promote", "pairs-w1"]);
  expect(promotion.err).toContain("does not answer outside the mesh");
});
