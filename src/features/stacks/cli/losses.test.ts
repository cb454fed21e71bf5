/** What the commands print and ask before a change with losses, against the real controllers. */
import { execFileSync, spawnSync } from "node:child_process";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { failure } from "../../../lib/errors.ts";
import { writeProject } from "./testing/project-folder.ts";
import { type Files, ProjectSwarm } from "./testing/project-swarm.ts";

const hasGit = spawnSync("git", ["--version"]).status === 0;

const database = (key: string, path = "/var/lib/data", more = "") =>
  `services:\n  db: {image: app, volumes: ["${key}:${path}"]${more}}\nvolumes: {${key}: }`;
const renamed = database("pgdata");
const lostVolume = "new, empty volume shop_pgdata instead of the data of volume shop_db";

async function openWith(text: string): Promise<ProjectSwarm> {
  const swarm = await ProjectSwarm.open();
  expect(await swarm.deploy(text, "--fail-on-loss")).toMatchObject({ code: 0 });
  return swarm;
}

describe("a renamed volume", () => {
  test.each<[string, string | null, string[], number]>([
    ["no terminal", null, [], 0],
    ["no terminal", null, ["--quiet"], 0],
    ["no terminal", null, ["--fail-on-loss"], 1],
    ["the answer y", "y\n", [], 0],
    ["the answer n", "n\n", [], 1],
    ["an empty answer", "\n", [], 1],
    ["the end of the input", "", [], 1],
    ["a terminal", "", ["--yes"], 0],
    ["a terminal", "y\n", ["--fail-on-loss"], 1],
  ])("with %s (%j) and %j exits with %i", async (_name, answer, flags, code) => {
    const swarm = await openWith(database("db"));
    const rows = swarm.rows();
    swarm.answer = answer;
    const result = await swarm.deploy(renamed, ...flags);
    expect([result.code, result.err.split(lostVolume).length]).toEqual([code, 2]);
    expect(result.err).toContain('"name: shop_db"');
    expect(result.err.includes("Continue? [y/N]")).toBe(answer !== null && flags.length === 0);
    if (code === 0) expect(result.out).toContain("Updating service shop_db");
    else expect([result.out, swarm.rows()]).toEqual(["", rows]);
  });

  test("is no question for a pipeline that has a terminal", async () => {
    const swarm = await openWith(database("db"));
    Object.assign(swarm, { answer: "" }).env["CI"] = "true";
    expect(await swarm.deploy(renamed)).toMatchObject({ code: 0 });
  });

  test("is no loss once the advice is followed", async () => {
    const swarm = await openWith(database("db"));
    expect((await swarm.run("stack", "export", "shop")).out).toContain("source: db");
    const named = renamed.replace("pgdata: ", "pgdata: {name: shop_db}");
    expect(await swarm.deploy(named, "--fail-on-loss")).toMatchObject({ code: 0 });
  });

  test("is a loss again for the rollback", async () => {
    const swarm = await openWith(database("db"));
    await swarm.deploy(renamed);
    const rows = swarm.rows();
    const refused = await swarm.run("stack", "rollback", "--fail-on-loss", "shop");
    expect([refused.code, swarm.rows()]).toEqual([1, rows]);
    const { code, err } = await swarm.run("stack", "rollback", "--quiet", "shop");
    expect([code, err.split("instead of the data of volume shop_pgdata").length]).toEqual([0, 2]);
  });

  test("is refused before the builds, and leaves the end date as it is", async () => {
    const swarm = await ProjectSwarm.open();
    await swarm.deploy(database("db"), "--expires", "7d");
    const rows = swarm.rows();
    swarm.write({ Dockerfile: "FROM scratch" });
    const built = renamed.replace("image: app", "build: .");
    const { code, err } = await swarm.deploy(built, "--expires", "9d", "--fail-on-loss");
    expect([code, err, swarm.rows()]).toEqual([1, expect.stringContaining(lostVolume), rows]);
  });
});

test("an abort asks about the restriction that it removes", async () => {
  const site = (more: string) =>
    `services: {web: {image: app, deploy: {update_config: {monitor: 1h}, labels: {shoal.http: "a.test:80", shoal.http.tls: internal${more}}}`;
  const swarm = await openWith(`${site("")}}}`);
  await swarm.deploy(`${site(", shoal.http.allow: 192.0.2.1")}, command: x}}`, "--atomic=false");
  swarm.answer = "n\n";
  const { code, err } = await swarm.run("stack", "abort", "shop");
  expect([code, err]).toEqual([1, expect.stringContaining("loses the label shoal.http.allow")]);
  expect(await swarm.run("stack", "abort", "--yes", "shop")).toMatchObject({ code: 0 });
});

test("a deployment prints each warning of its plan once, and an unchanged one prints none", async () => {
  const swarm = await openWith(database("db"));
  const more = ", deploy: {labels: {shoal.htpt: x}, resources: {reservations: {cpus: '900'}}}";
  swarm.write({ "compose.yaml": database("db", "/var/lib", more) });
  const path = join(swarm.directory, "compose.yaml");
  const plan = (await swarm.run("stack", "plan", "-f", path)).out;
  const warnings = [...plan.matchAll(/(?:Warning|Error): (.*)/g)].map(([, text = ""]) => text);
  const { err } = await swarm.run("stack", "deploy", "-f", path, "-d", "--quiet");
  expect(warnings.map((text) => err.split(text).length - 1)).toEqual(warnings.map(() => 1));
  expect(warnings.join()).toMatch(/would not fit.*get no volume.*has no effect/);
  const job =
    "services: {job: {image: app}, web: {image: app, depends_on: {job: {condition: service_completed_successfully}}}}";
  const other = await openWith(job);
  expect((await other.deploy(job)).err).toMatch(/^Reading stack shop .*\n$/);
});

test("a loss that appears after the review is not deployed without a new one", async () => {
  const swarm = await openWith("services: {db: {image: app}}");
  const { stacks } = swarm.stack.backend;
  const { review } = stacks;
  stacks.review = async (...args) => {
    stacks.review = review;
    const result = await review(...args);
    await swarm.deploy(database("db"));
    return result;
  };
  const { code, err } = await swarm.deploy("services: {db: {image: app:2}}", "--fail-on-loss");
  expect([code, err]).toEqual([1, expect.stringContaining("The change has 1 loss")]);
});

test("a daemon without reviews deploys, but refuses --fail-on-loss", async () => {
  const swarm = await openWith(database("db"));
  swarm.stack.backend.stacks.review = () => Promise.reject(failure("not-found", "page not found"));
  const rows = swarm.rows();
  const { code, err } = await swarm.deploy(database("db"), "--fail-on-loss");
  expect([code, err, swarm.rows()]).toEqual([1, expect.stringContaining("does not support"), rows]);
  const deployed = await swarm.deploy(renamed);
  expect([deployed.code, deployed.err]).toEqual([0, expect.stringContaining(lostVolume)]);
});

test("a daemon that knows no origin still gives a plan", async () => {
  const swarm = await openWith(database("db"));
  const { stacks } = swarm.stack.backend;
  const { plan } = stacks;
  stacks.plan = (stack, options) =>
    stack.origin
      ? Promise.reject(failure("invalid", 'unknown field "Origin"'))
      : plan(stack, options);
  const path = join(swarm.directory, "compose.yaml");
  expect((await swarm.run("stack", "plan", "-f", path)).out).toContain("No changes.");
});

test("--yes contradicts --fail-on-loss", async () => {
  const { code, err } = await (await ProjectSwarm.open()).deploy(renamed, "-y", "--fail-on-loss");
  expect([code, err]).toEqual([1, expect.stringContaining("use only one of the two")]);
});

test.each([
  ["3m", 1],
  ["6m", 1],
  ["59m", 1],
  ["1h", 0],
  ["180d", 0],
])("--expires %s with --fail-on-loss exits with %i", async (period, code) => {
  const swarm = await ProjectSwarm.open();
  const rows = swarm.rows();
  const result = await swarm.deploy(database("db"), "--expires", period, "--fail-on-loss");
  expect([result.code, result.err.includes("m means minutes")]).toEqual([code, code === 1]);
  if (code === 1) expect(swarm.rows()).toEqual(rows);
  expect((await swarm.deploy(database("db"), "--expires", period)).code).toBe(0);
});

test("a variable that has lost its value is a loss, unless it has a default", async () => {
  const file = (use: string) => `services: {db: {image: app, command: ["serve", "${use}"]}}`;
  const swarm = await ProjectSwarm.open();
  swarm.env["PASSWORD"] = "secret";
  await swarm.deploy(file("$PASSWORD $OPTIONAL"));
  delete swarm.env["PASSWORD"];
  const rows = swarm.rows();
  const { code, err } = await swarm.deploy(file("$PASSWORD $OPTIONAL"), "--fail-on-loss");
  expect([code, swarm.rows()]).toEqual([1, rows]);
  expect(err).toContain("the variable PASSWORD has no value, so the services get a blank");
  expect((await swarm.deploy(file("$" + "{PASSWORD:-x}"), "--fail-on-loss")).code).toBe(0);
  swarm.env["PASSWORD"] = "secret";
  await swarm.deploy(file("$PASSWORD"));
  swarm.env["PASSWORD"] = "";
  expect((await swarm.deploy(file("$PASSWORD"), "--fail-on-loss")).code).toBe(1);
  expect((await swarm.deploy(file("$PASSWORD"), "--yes")).code).toBe(0);
});

test("another user's home directory is a loss", async () => {
  const text = 'services: {db: {image: app, volumes: ["~/pg:/data"]}}';
  const swarm = await ProjectSwarm.open();
  swarm.env["HOME"] = "/home/ann";
  await swarm.deploy(text);
  swarm.env["HOME"] = "/home/bob";
  const { code, err } = await swarm.deploy(text, "--fail-on-loss");
  expect([code, err]).toEqual([1, expect.stringContaining("mount /home/ann/pg at /data")]);
});

test.each<[Files, number]>([
  [{ "pgdata/PG_VERSION": "15" }, 1],
  [{ "pgdata/PG_VERSION": "15", ".gitignore": "pgdata" }, 1],
  [{ "pgdata/anything": "x", "pgdata/.gitignore": "*" }, 1],
  [{ "pgdata/app.sqlite": "x" }, 1],
  [{ "pgdata/uploads/a.png": "x", ".gitignore": "uploads" }, 1],
  [{ "pgdata/.gitkeep": "", ".gitignore": "pgdata" }, 0],
  [{ "pgdata/app.log": "x" }, 0],
  [{}, 0],
])("a new volume for a folder with %j has %i losses", async (files, code) => {
  const text = 'services: {db: {image: app, volumes: ["./pgdata:/data"]}}';
  const swarm = await ProjectSwarm.open();
  swarm.write(files);
  const result = await swarm.deploy(text, "--fail-on-loss");
  expect([result.code, result.err.includes("local data in ./pgdata")]).toEqual([code, code === 1]);
  await swarm.deploy(text);
  expect((await swarm.deploy(text, "--fail-on-loss")).code).toBe(0);
});

test.each([
  ['shoal.http: "a.test:80", shoal.http.tls: internal', "", "a.test is no longer served"],
  ["shoal.http.allow: 192.0.2.1", 'shoal.http: "a.test:80"', "loses the label shoal.http.allow"],
  ["team: a", "", "--file compose.yaml --file compose.prod.yaml shop"],
])("a forgotten second file with %s is a loss", async (second, first, text) => {
  const swarm = await ProjectSwarm.open();
  const base = `services: {web: {image: app, deploy: {labels: {${first}}}}}`;
  swarm.write({ "compose.prod.yaml": `services: {web: {deploy: {labels: {${second}}}}}` });
  const both = ["-f", join(swarm.directory, "compose.prod.yaml"), "--fail-on-loss"];
  expect((await swarm.deploy(base, ...both)).code).toBe(0);
  const { code, err } = await swarm.deploy(base, "--fail-on-loss");
  expect([code, err]).toEqual([1, expect.stringContaining(text)]);
  expect((await swarm.deploy(base, ...both)).code).toBe(0);
  // A rollback also returns to the files of its revision.
  await swarm.deploy(base);
  expect((await swarm.deploy(base, "--fail-on-loss")).code).toBe(0);
  await swarm.run("stack", "rollback", "shop");
  expect((await swarm.deploy(base, ...both)).code).toBe(0);
  // The return of the forgotten file is no loss.
  await swarm.deploy(base);
  expect((await swarm.deploy(base, ...both)).code).toBe(0);
});

test.runIf(hasGit).each([
  ["git@git.test:team/shop.git", "docker", 0],
  ["ssh://git@git.test:2222/team/Shop", "docker", 0],
  ["https://git.test/team/blog.git", "docker", 1],
  ["https://git.test/team/shop.git", "blog/docker", 1],
  [null, "docker", 1],
])("a clone of %s with the project in %s has %i losses", async (remote, folder, code) => {
  const swarm = await ProjectSwarm.open();
  const deploy = (url: string | null, inside: string) => {
    const root = writeProject({ [`${inside}/compose.yaml`]: database("db") });
    if (url !== null) {
      execFileSync("git", ["init", "--quiet"], { cwd: root });
      execFileSync("git", ["remote", "add", "origin", url], { cwd: root });
    }
    const path = join(root, inside, "compose.yaml");
    return swarm.run("stack", "deploy", "-d", "--fail-on-loss", "-f", path);
  };
  await deploy("https://ann:hunter2@git.test/team/shop.git", "docker");
  expect(JSON.stringify(swarm.rows())).not.toMatch(/hunter2|ann:/);
  const { err, ...result } = await deploy(remote, folder);
  const text = "deployed from docker/ of the Git repository git.test/team/shop, but";
  expect([result.code, err.includes(text)]).toEqual([code, code === 1]);
});

test("a renamed folder is told which stack has its host name", async () => {
  const text = 'services: {web: {image: app, deploy: {labels: {shoal.http: "a.test:80"}}}}';
  const swarm = await openWith(text);
  const advice = 'run "shoal stack deploy shop"';
  const { code, err } = await swarm.deploy(text, "shop-old");
  expect([code, err]).toEqual([1, expect.stringContaining(advice)]);
  expect((await swarm.deploy(text, "--fail-on-loss", "shop")).code).toBe(0);
  const preview = await swarm.deploy(text, "--expires", "1d", "shop-pr-1");
  expect([preview.code, preview.err.includes(advice)]).toEqual([1, false]);
});

test.each([
  ["6m", true],
  ["180d", false],
  ["360s", false],
])("shoal.http.hsts=%s has a warning: %s", async (value, isWarned) => {
  const labels = `{shoal.http: "a.test:80", shoal.http.hsts: ${value}}`;
  const swarm = await ProjectSwarm.open();
  const { code, err } = await swarm.deploy(
    `services: {web: {image: app, deploy: {labels: ${labels}}}}`,
  );
  expect([code, err.includes("m means minutes; for months, write 180d")]).toEqual([0, isWarned]);
});

test.each([
  ["shoal.http.auth", "passwords"],
  ["shoal.http.forward-auth", "web:80/auth"],
])("a site that loses %s has a loss", async (key, value) => {
  const swarm = await ProjectSwarm.open();
  swarm.write({ passwords: `ann:$2y$05$${"a".repeat(53)}\n` });
  const file = (more: string) => `secrets: {passwords: {file: passwords}}
services:
  web: {image: app, secrets: [passwords], deploy: {labels: {shoal.http: "sso.test:80"}}}
  site: {image: app, deploy: {labels: {shoal.http: "a.test:80"${more}}}}`;
  expect(await swarm.deploy(file(`, ${key}: "${value}"`))).toMatchObject({ code: 0 });
  const { code, err } = await swarm.deploy(file(""), "--fail-on-loss");
  expect([code, err]).toEqual([1, expect.stringContaining(`loses the label ${key}`)]);
});
