/** Runs script/test, .ci/run and script/release on stand-in tests. */
import { readFileSync } from "node:fs";
import { expect, test, vi } from "vitest";
import { StandInCheckout } from "./testing/stand-in-checkout.ts";

vi.setConfig({ testTimeout: 180_000 });

const lastLine = (output: string) => output.trimEnd().split("\n").at(-1);
const record = (name: string) => `test("${name}", () => fs.appendFileSync("ran", "${name} "));`;
const failsOnce = `() => {
  const isFirst = !fs.existsSync("ran");
  fs.appendFileSync("ran", "once ");
  if (isFirst) throw new Error("lost rows");
}`;

test("a test that fails once makes the run red, and is not repeated", async () => {
  const checkout = await StandInCheckout.create();
  checkout.writeTest("cluster-tests/x/a.cluster.ts", `test("keeps rows", ${failsOnce});`);
  const { code, output } = checkout.run("script/test --seed 42 cluster x");
  expect([code, lastLine(output)], output).toEqual([1, "0 passed, 1 failed, 0 skipped"]);
  expect(output).toContain("cluster-tests/x/a.cluster.ts: keeps rows: lost rows");
  expect(output).toContain("--seed 42");
  expect(checkout.read("ran")).toBe("once ");
});

test("a retry that a test asks for, a failed hook and a stray error make the run red", async () => {
  const checkout = await StandInCheckout.create();
  checkout.writeTest("sim/a.sim.ts", `test("keeps rows", { retry: 1 }, ${failsOnce});`);
  const hook = 'test.beforeAll(() => { throw new Error("no swarm"); });';
  checkout.writeTest("sim/b.sim.ts", `${hook}\ntest("b", () => {});`);
  const stray = 'test("c", () => { Promise.reject(new Error("stray")); });';
  checkout.writeTest("cluster-tests/x/c.cluster.ts", stray);
  const { code, output } = checkout.run("script/test --rest");
  expect([code, lastLine(output)], output).toEqual([1, "1 passed, 3 failed, 0 skipped"]);
  expect(output).toMatch(/Failed:\n(.*\n)*.*a\.sim\.ts: keeps rows: lost rows/);
  expect(output).toMatch(/c\.cluster\.ts: it failed outside of the tests\n {4}Error: stray/);
});

test("the summary shows the values that differ", async () => {
  const checkout = await StandInCheckout.create();
  const compare =
    'expect([["start"], true, "x".repeat(50)]).toEqual([["start"], false, "refused"])';
  checkout.writeTest("sim/a.sim.ts", `test("a", ({ expect }) => ${compare});`);
  const { output } = checkout.run("script/test --rest");
  expect(output.slice(output.lastIndexOf("Failed:"))).toMatch(/- +"refused",\n.*\n +\+ +"x{50}"/);
});

test("a missing PostgreSQL is a named skip, and in CI a failure", async () => {
  const checkout = await StandInCheckout.create();
  checkout.writeTest("src/a.test.ts", record("quick"));
  const database = 'const hasPostgres = false;\ntest.skipIf(!hasPostgres)("keeps rows", () => {});';
  checkout.writeTest("cluster-tests/x/a.cluster.ts", `${record("rest")}\n${database}`);

  const ci = checkout.run(".ci/run");
  expect(ci.output.match(/^\d+ passed.*/gm), ci.output).toEqual(["2 passed, 1 failed, 0 skipped"]);
  expect([ci.code, lastLine(ci.output)]).toEqual([1, "2 passed, 1 failed, 0 skipped"]);
  expect(ci.output).toContain("a.cluster.ts: keeps rows: skipped because a program");
  expect(checkout.read("ran").trim().split(" ").sort()).toEqual(["quick", "rest"]);

  const local = checkout.run("script/test x");
  expect([local.code, lastLine(local.output)]).toEqual([0, "1 passed, 0 failed, 1 skipped"]);
  expect(local.output).toContain("is missing (1):\n  cluster-tests/x/a.cluster.ts\n    keeps rows");
});

test("the output of CI ends with the failures", async () => {
  const checkout = await StandInCheckout.create();
  checkout.writeTest("src/a.test.ts", `test("keeps rows", ${failsOnce});`);
  checkout.writeTest("cluster-tests/x/a.cluster.ts", 'test("passes", () => {});');
  checkout.writeProgram("node_modules/.bin/tsc", "echo a.ts: wrong type; exit 1");
  const { code, output } = checkout.run(".ci/run --seed 42");
  expect([code, lastLine(output)], output).toEqual([1, "1 passed, 2 failed, 0 skipped"]);
  const end = output.slice(output.lastIndexOf("Slowest files:"));
  expect(end).toContain("src/a.test.ts: keeps rows: lost rows");
  expect(end).toContain("tsc: it printed:\n    a.ts: wrong type");
  expect(end).toMatch(/Minutes, on .*\n(.*\n)* {2}total +[\d.]+ of [\d.]+\n/);
  expect(end).toMatch(/add --seed 42 --share \d+.\nThe log is kept in/);
});

test("only the files of a share run their long tests, and no run draws a seed", async () => {
  const checkout = await StandInCheckout.create();
  const note = 'fs.appendFileSync("ran", [name, isLong, process.env.SHOAL_TEST_SEED, " "].join())';
  for (const name of ["a", "b"]) {
    const variables = `const name = "${name}", isLong = process.env.SHOAL_LONG_TESTS;`;
    checkout.writeTest(`sim/${name}.sim.ts`, `${variables}\ntest("runs", () => ${note});`);
  }
  const { code, output } = checkout.run("script/test --share 2 sim");
  expect(code, output).toBe(0);
  expect(checkout.read("ran").trim().split(" ").sort()).toEqual(["a,0,,", "b,1,,"]);
});

test("CI counts and names a run that ends without a result", async () => {
  const checkout = await StandInCheckout.create();
  checkout.writeProgram("script/setup", "exit 1");
  const { code, output } = checkout.run(".ci/run");
  expect([code, lastLine(output)], output).toEqual([1, "0 passed, 1 failed, 0 skipped"]);
  expect(output).toContain("script/test ended without a result.");
});

test("without root or a program, no test starts, and the advice works", async () => {
  const checkout = await StandInCheckout.create();
  checkout.writeTest("src/a.test.ts", record("unit"));
  checkout.writeProgram("script/setup", "exit 1");
  const withoutProgram = checkout.run("script/test");
  checkout.writeProgram("path/id", "echo 1000");
  const withoutRoot = checkout.run("script/test");
  expect(withoutRoot).toMatchObject({ code: 1, output: expect.stringContaining("run as root") });
  for (const { output } of [withoutRoot, withoutProgram]) {
    expect(output).toMatch(/"npm install && npm test"\.\n$/);
  }
  expect(checkout.run("script/test --help").code).toBe(0);

  // The stand-in already has its packages. Root switches to a user, if that one can read them.
  // Vitest stores a token in the user's data directory.
  const asUser =
    "chmod 755 . && install -d -m 777 data && XDG_DATA_HOME=$PWD/data setpriv --reuid 65534 --regid 65534 --clear-groups";
  const canSwitch = checkout.run(`${asUser} node node_modules/.bin/vitest -v`).code === 0;
  const listing = checkout.run(`${canSwitch ? asUser : ""} script/test --list unit`);
  expect(listing).toEqual({ code: 0, output: expect.stringContaining("src/a.test.ts") });
  const asOwner = canSwitch ? `chown -R 65534 . && ${asUser}` : "";
  const { code, output } = checkout.run(`${asOwner} npm test`);
  expect([code, checkout.read("ran")], output).toEqual([0, "unit "]);
});

test("without a program of the full tier, no test starts, and the advice works", async () => {
  const checkout = await StandInCheckout.create();
  checkout.writeTest("src/a.test.ts", record("quick"));
  checkout.writeTest("cluster-tests/x/a.cluster.ts", record("rest"));
  checkout.writeProgram("script/setup", '[ "$*" = basic ]');
  const refusal = checkout.run("script/test --all");
  expect(refusal.code).toBe(2);
  const advice = /run "(.*)"/.exec(refusal.output)?.[1] ?? "false";
  expect([checkout.run(advice).code, checkout.read("ran")]).toEqual([0, "quick "]);
});

test("a client that cannot be installed is a warning, and in CI a failure", async () => {
  const checkout = await StandInCheckout.create();
  checkout.write("script/setup", readFileSync("script/setup", "utf8"));
  const stubs = "require_programs() { :; }; build_core() { :; }; client_programs=(/no:sql)";
  checkout.write("script/lib.sh", `${checkout.read("script/lib.sh")}\n${stubs}\n`);
  for (const name of ["apt-get", "apt-cache", "micromamba"]) {
    checkout.writeProgram(`path/${name}`, "exit 1");
  }
  checkout.writeProgram("path/npm", "");
  checkout.write("package/bundle-checkout.mjs", "");
  const local = checkout.run("script/setup clients");
  expect(local).toMatchObject({ code: 0, output: expect.stringContaining("will be skipped") });
  const ci = checkout.run("CI=true script/setup clients");
  expect(ci).toMatchObject({ code: 1, output: expect.stringContaining("these packages: sql") });
});

test("a release keeps a result until a file of its part changes", async () => {
  const checkout = await StandInCheckout.create();
  checkout.write(".gitignore", "ran\n.release\n");
  checkout.write(".node-version", process.versions.node);
  checkout.writeProgram("script/upgrade", 'echo "$1 $SHOAL_STRICT" >> ran; test ! -e src/bad.ts');
  const commitAndCheck = (path: string) => {
    checkout.write(path, "");
    const commit = "git init -q && git add -A && git -c user.name=a -c user.email=a commit -qm a";
    const { code } = checkout.run(`${commit} && script/release --check upgrade-5d212bb8`);
    return [code, checkout.read("ran").match(/5d212bb8 1\n/g)?.length];
  };
  expect(commitAndCheck("src/a.ts")).toEqual([0, 1]);
  expect(commitAndCheck("docs/a.md")).toEqual([0, 1]);
  expect(commitAndCheck("src/bad.ts")).toEqual([1, 2]);
  expect(checkout.run("script/release --list").output).toMatch(/^upgrade-5d212bb8 +FAILED/m);
  expect(checkout.run("script/release --check x").output).toContain('no part named "x"');
});
