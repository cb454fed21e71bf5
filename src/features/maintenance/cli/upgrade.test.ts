import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { readPackages } from "./package-file.ts";
import { FakeSwarm } from "./testing/fake-swarm.ts";
import { buildDeb, buildRpm } from "./testing/packages.ts";
import { type UpgradeOptions, upgradeSwarm } from "./upgrade.ts";
import { abortUpgrade, showUpgrade } from "./upgrade-status.ts";

vi.hoisted(() => vi.resetModules());
afterAll(() => {
  vi.doUnmock("../../../cli/output/progress.ts");
  vi.resetModules();
});
// A pause passes the fake swarm's time instead of real time.
vi.mock("../../../cli/output/progress.ts", () => ({
  pauseOrAbort: () => FakeSwarm.current.pass(),
}));

const directory = mkdtempSync(join(tmpdir(), "shoal-upgrade-test-"));
const save = (name: string, content: Uint8Array | string) => {
  writeFileSync(join(directory, name), content);
  return join(directory, name);
};
let deb = "";
beforeAll(async () => {
  deb = save("new.deb", await buildDeb("shoal", "0.3.0~dev", "amd64"));
});
afterAll(() => rmSync(directory, { recursive: true }));

function upgrade(swarm: FakeSwarm, options: Partial<UpgradeOptions> = {}, signal?: AbortSignal) {
  const defaults = { files: [deb], timeoutMs: 300_000, isDryRun: false, isForced: false };
  return upgradeSwarm(swarm.createCli(signal), { ...defaults, ...options });
}

test("followers go first, the command's own manager last among them, then the leader and the workers", async () => {
  const swarm = new FakeSwarm();
  await upgrade(swarm);
  expect(swarm.installed).toEqual(["m3", "m2", "m1", "w1"]);
  expect(swarm.output).toContain("[4/4] Upgrading w1 (worker) from 0.2.0 to 0.3.0-dev.");
  expect([swarm.awayMax, swarm.leftovers()]).toEqual([1, []]);
});

test("the upgrade waits for a lost leader, and follows the new one", async () => {
  const swarm = new FakeSwarm();
  swarm.onInstall = (name) => {
    if (name !== "m3") return;
    swarm.node("m1").state = "down";
    swarm.leader = "m2";
    swarm.after(120_000, () => Object.assign(swarm.node("m1"), { state: "ready" }));
  };
  await upgrade(swarm);
  expect(swarm.installed).toEqual(["m3", "m1", "m2", "w1"]);
  expect(swarm.output).toContain("waiting: node m1 is down");
});

test("a daemon that does not start stops the upgrade, which continues after the repair", async () => {
  const swarm = new FakeSwarm();
  swarm.startMs = Number.POSITIVE_INFINITY;
  await expect(upgrade(swarm)).rejects.toThrow(
    /stopped at node m3: after 300 s, its daemon has stopped, and has not started with 0.3.0-dev.*journalctl/s,
  );
  expect([swarm.installed, swarm.leftovers()]).toEqual([["m3"], ["config"]]);
  expect(await showUpgrade(swarm.createCli())).toBe(1);
  await expect(upgrade(swarm)).rejects.toThrow("node m3 is disconnected");

  swarm.startMs = 5_000;
  Object.assign(swarm.node("m3"), { state: "ready", version: "0.3.0-dev" });
  await upgrade(swarm);
  expect([swarm.installed, swarm.leftovers()]).toEqual([["m3", "m2", "m1", "w1"], []]);
});

test("a service that has become worse stops the upgrade, also at the next attempt", async () => {
  const swarm = new FakeSwarm();
  swarm.service.running = 2;
  swarm.onInstall = (name) => Object.assign(swarm.service, name === "m2" && { running: 1 });
  for (const _ of [1, 2]) {
    await expect(upgrade(swarm)).rejects.toThrow("node m2: after 300 s, service shop runs 1 of 3");
  }
  expect(swarm.installed).toEqual(["m3", "m2"]);
  await abortUpgrade(swarm.createCli());
  expect(swarm.leftovers()).toEqual([]);
});

test("after Ctrl-C, the next command waits for the installation that has begun", async () => {
  const [swarm, abort] = [new FakeSwarm(), new AbortController()];
  swarm.onInstall = () => abort.abort();
  await expect(upgrade(swarm, {}, abort.signal)).rejects.toThrow("aborted");
  await upgrade(swarm);
  expect([swarm.installed, swarm.awayMax]).toEqual([["m3", "m2", "m1", "w1"], 1]);
  expect(swarm.output).toContain("Continuing the upgrade to 0.3.0-dev at m3.");
});

test.for(["POST /images/load", "GET /nodes", "GET /tasks", "GET /services"])(
  "an upgrade that is continued outlasts an election at %s",
  async (request) => {
    const [swarm, abort] = [new FakeSwarm(), new AbortController()];
    swarm.onInstall = () => abort.abort();
    await expect(upgrade(swarm, {}, abort.signal)).rejects.toThrow("aborted");
    let count = 0;
    swarm.isRefused = (one) => one === request && ++count <= 2;
    await upgrade(swarm);
    expect([swarm.installed, count > 2]).toEqual([["m3", "m2", "m1", "w1"], true]);
  },
);

test("a second command is refused while the first one runs", async () => {
  const swarm = new FakeSwarm();
  let second: Promise<unknown> | undefined;
  swarm.onInstall = () => {
    second ??= upgrade(swarm).catch(String);
  };
  await upgrade(swarm);
  expect(await second).toContain("Another command is upgrading this swarm");
  expect(swarm.installed).toHaveLength(4);
});

test("an abort ends the running command before its next node", async () => {
  const swarm = new FakeSwarm();
  swarm.onInstall = () => void abortUpgrade(swarm.createCli());
  await expect(upgrade(swarm)).rejects.toThrow("was aborted");
  expect([swarm.installed, swarm.leftovers()]).toEqual([["m3"], []]);
});

test("a dry run, and a failed check of the last node, install nothing", async () => {
  const swarm = new FakeSwarm();
  await upgrade(swarm, { isDryRun: true });
  swarm.node("w1").checkError = "it runs in a container";
  await expect(upgrade(swarm)).rejects.toThrow(
    "node w1 cannot be upgraded: it runs in a container",
  );
  expect([swarm.installed, swarm.leftovers()]).toEqual([[], []]);
});

test.for<[string, (swarm: FakeSwarm) => unknown]>([
  [
    "node w1 runs 0.3.0, which is newer",
    (swarm) => Object.assign(swarm.node("w1"), { version: "0.3.0" }),
  ],
  [
    "node w1 needs a package for arm64",
    (swarm) => Object.assign(swarm.node("w1"), { architecture: "aarch64" }),
  ],
  [
    "node m1 has the availability drain",
    (swarm) => Object.assign(swarm.node("m1"), { availability: "drain" }),
  ],
  ["autolock is on", (swarm) => Object.assign(swarm, { hasAutolock: true })],
  [
    "the reboot of w1 has not ended",
    (swarm) => Object.assign(swarm, { reboot: { Hostname: "w1" } }),
  ],
  ["require the role admin", (swarm) => Object.assign(swarm, { role: "deployer" })],
  [
    "exclusive service shop may expire",
    (swarm) => Object.assign(swarm.service.labels, { "shoal.exclusive": "30s" }),
  ],
])("an upgrade is refused because %s", async ([reason, arrange]) => {
  const swarm = new FakeSwarm();
  arrange(swarm);
  await expect(upgrade(swarm)).rejects.toThrow(reason);
  expect([swarm.installed, swarm.leftovers()]).toEqual([[], []]);
});

test.for([
  ["3m", false],
  ["30s", true],
] as const)("the advised remedy lets an upgrade pass a lease of %s", async ([lease, isForced]) => {
  const swarm = new FakeSwarm();
  swarm.service.labels["shoal.exclusive"] = lease;
  await upgrade(swarm, { isForced });
  expect(swarm.installed).toHaveLength(4);
});

test("packages are identified by their content, and anything else is refused", async () => {
  const rpm = buildRpm("shoal", "0.3.0~dev", "aarch64");
  expect(await readPackages([deb, save("a", rpm)])).toMatchObject([
    { format: "deb", version: "0.3.0-dev", architecture: "amd64" },
    { format: "rpm", version: "0.3.0-dev", architecture: "arm64" },
  ]);
  const whole = await buildDeb("shoal", "0.3.0~dev", "arm64");
  for (const [content, reason] of [
    ["text", "neither a .deb nor an .rpm"],
    [whole.subarray(0, -3), "the file is cut off"],
    [rpm.subarray(0, 100), "it is damaged"],
    [await buildDeb("nginx", "1.0.0", "amd64"), "it contains nginx 1.0.0 for amd64"],
    [await buildDeb("shoal", "0.4.0", "arm64"), "it has version 0.4.0"],
    [await buildDeb("shoal", "0.3.0~dev", "amd64"), "already the .deb for amd64"],
  ] as const) {
    await expect(readPackages([deb, save("b", content)])).rejects.toThrow(reason);
  }
  await expect(readPackages([directory])).rejects.toThrow("expected a regular file");
  await expect(readPackages([join(directory, "c")])).rejects.toThrow("no such file");
});

test("a package that dpkg-deb has compressed with xz is accepted", async () => {
  const [tree, file] = [join(directory, "tree"), join(directory, "xz.deb")];
  mkdirSync(join(tree, "DEBIAN"), { recursive: true, mode: 0o755 });
  const control =
    "Package: shoal\nVersion: 0.3.1\nArchitecture: amd64\nMaintainer: a\nDescription: b\n";
  writeFileSync(join(tree, "DEBIAN/control"), control);
  execFileSync("dpkg-deb", ["--build", "-Zxz", tree, file]);
  expect(await readPackages([file])).toMatchObject([{ version: "0.3.1", architecture: "amd64" }]);
});

test("a dry run says if the nodes already have the version", async () => {
  const swarm = new FakeSwarm();
  await upgrade(swarm);
  await upgrade(swarm, { isDryRun: true });
  expect(swarm.output).toContain("All nodes already run 0.3.0-dev.");
});
