/** Checks that one run reports all problems of a stack's files, in the CLI and in the dashboard. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { FixtureEngine, type Routes } from "../../../cli/testing/fixture-engine.ts";
import { swarmRoutes } from "../../../cli/testing/swarm-fixture.ts";
import { stackConverters } from "../backend/stack-converters.ts";
import { parseStack } from "../backend/stack-request.ts";
import { problemsMax } from "../files/problems.ts";

const directory = mkdtempSync(join(tmpdir(), "shoal-problems-"));
afterAll(() => rmSync(directory, { recursive: true }));

/** Returns the lines of the error. Without `routes`, the command must send no request. */
async function run(verb: string, texts: readonly string[], routes?: Routes): Promise<string[]> {
  const flags = texts.flatMap((text, index) => {
    writeFileSync(join(directory, `${index}.yml`), text);
    return ["-c", join(directory, `${index}.yml`)];
  });
  const engine = await FixtureEngine.open(routes ?? {});
  try {
    const { code, err } = await engine.run("stack", verb, "--resolve-image=never", ...flags, "st");
    expect(code).toBe(1);
    if (routes === undefined) expect(engine.requests).toEqual([]);
    return err.replaceAll(`${directory}/`, "").trim().split("\n");
  } finally {
    await engine.close();
  }
}

function runDashboard(text: string): string[] {
  try {
    parseStack({ name: "st", text, files: {} }, stackConverters);
    return [];
  } catch (error) {
    return (error as Error).message.trim().split("\n");
  }
}

/** Returns a pattern for each line of the file that has a comment, which is a part of its message. */
function listExpected(text: string, prefix: string): unknown[] {
  return text.split("\n").flatMap((line, index) => {
    const comment = line.split(" # ")[1];
    return comment ? expect.stringMatching(`^${prefix}${index + 1}: .*${comment}`) : [];
  });
}

const manyKinds = `
services:
  web: # no image specified
    build: .
    mem_limit: 1g # mem_limit: Set resource limits
    colour: red # Additional property colour
    deploy:
      labels:
        shoal.priority: high # invalid label shoal.priority
        shoal.sticky: perhaps # invalid label shoal.sticky
        shoal.scale: 1-3 # the count needs a metric
        shoal.schedule: often # shoal.schedule
  db:
    image: db
    mem_limit: 1g # mem_limit: Set resource limits
    tty: 5 # must be a boolean
    command: a 'b # closing quote
    ports:
      - a:b # invalid containerPort
      - c:d # invalid containerPort
    volumes:
      - data:/a # undefined volume "data"
      - logs:/b # undefined volume "logs"
    networks:
      - back # undefined network
    secrets:
      - absent # undefined secret
    restart: sometimes # unknown restart policy
    pre_start:
      - user: a # needs a command or an image
      - {image: a, privileged: true} # cannot be privileged
    deploy:
      replicas: two # must be a integer
      labels:
        - shoal.priority=high # invalid label shoal.priority
secrets:
  key: {} # specify a file`;

const withoutConsequences = `
services:
  a:
    image: 5 # must be a string
    networks: [n]
    volumes: [v:/v]
    secrets: [s, t]
  b: 5 # must be a mapping
  c:
    image: c
    depends_on: [b]
    pre_start:
      - command: 5 # must be a string
    deploy:
      mode: [replicated-job] # must be a string
      labels: {shoal.schedule: "@daily"}
networks:
  n: 5 # must be a mapping
volumes:
  v: {external: true, driver: d} # conflicting parameters
secrets:
  s: {file: 5} # must be a string
  t: {external: 5} # must be a boolean`;

const dependentLabel = `
services:
  a:
    image: a
    colour: red # Additional property
    deploy:
      labels:
        shoal.scale: many # invalid label shoal.scale=
        shoal.scale.cpu: "0.5"`;

const invalidSection = `
services:
  a: {image: a, networks: [n], tty: 5} # must be a boolean
networks: [n] # must be a mapping`;

const extended = `
services:
  base: {image: a, tty: 5} # must be a boolean
  a: {extends: base}
  b: {extends: absent} # cannot extend
  c: {extends: {file: 5, service: base}} # must be a string`;

describe.each([
  ["Docker's rules", ""],
  ["Compose's rules", "\nname: st"],
])("%s", (_rules, suffix) => {
  test.each(
    Object.entries({ manyKinds, withoutConsequences, dependentLabel, invalidSection, extended }),
  )("%s", async (_name, text) => {
    for (const verb of ["deploy", "plan"]) {
      expect(await run(verb, [text + suffix])).toEqual(listExpected(text, "0.yml:"));
    }
    expect(runDashboard(text + suffix)).toEqual(listExpected(text, "line "));
  });

  test("each problem names its own file", async () => {
    const first = `services:\n  a:\n    image: a\n    tty: 5${suffix}`;
    const second = "services:\n  a:\n    tty: 5\n    networks: [n]";
    const places = (await run("deploy", [first, second])).map((line) => line.split(": ")[0]);
    expect(places).toEqual(["0.yml:4", "1.yml:3", "1.yml:4"]);
  });

  test("the number of problems is limited", async () => {
    const services = Array.from({ length: 200 }, (_, index) => `  s${index}: {image: a, tty: 5}`);
    const lines = await run("deploy", [`services:\n${services.join("\n")}${suffix}`]);
    expect(lines.slice(problemsMax)).toEqual([expect.stringContaining("more than 50 problems")]);
  });
});

const emptySwarm: Routes = {
  ...swarmRoutes,
  "GET /services": { json: [] },
  "GET /networks": { json: [] },
  "GET /secrets": { json: [] },
};

test("a manager's refusal is reported once, together with the other invalid labels", async () => {
  const text = `
services:
  a:
    image: a
    deploy:
      labels:
        shoal.priority: high # failed to create service st_a
  b:
    image: b
    deploy:
      labels:
        shoal.priority: high # invalid service st_b`;
  const reason = runDashboard(text)[0]?.split("st_a: ")[1];
  const refusal = { status: 400, json: { message: `failed to create service st_a: ${reason}` } };
  const routes = { ...emptySwarm, "POST /shoal/v1/stacks/st/deploy": refusal };
  expect(await run("deploy", [text], routes)).toEqual(listExpected(text, "0.yml:"));
});

test("each missing external object has its line", async () => {
  const text = `
services:
  a: {image: a, secrets: [s], networks: [n]} # secret not found
secrets: {s: {external: true}}
networks:
  n: {external: true} # could not be found`;
  expect(await run("deploy", [text], emptySwarm)).toEqual(listExpected(text, "0.yml:"));
});

test("a missing variable is reported once, without advice on escaping", async () => {
  const image = `image: app:$\{UNSET_TAG:?set it}`;
  const lines = await run("deploy", [`services:\n  a:\n    ${image}\n  b:\n    ${image}\n`]);
  expect(lines).toEqual([expect.stringMatching(/^0.yml:3: .*missing a value: set it"$/)]);
});
