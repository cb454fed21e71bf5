/** The record of a deployment and its readers, with the real controllers. */

import { describe, expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { runToCompletion } from "../../../lib/steps.ts";
import { currentLevel, featureLevels } from "../../../model/feature-level.ts";
import { insertRow, updateRow } from "../../../store/actions.ts";
import { findServiceTroubles } from "../../alerts/detection/service-troubles.ts";
import { describeTrouble, Findings } from "../../alerts/detection/trouble.ts";
import { ReleaseFixture } from "./testing/release-fixture.ts";
import { defineStack, noOptions } from "./testing/stack-fixture.ts";

const minuteMs = 60_000;
const web = (image: string, rest = "") => `services:\n  web: {image: '${image}'${rest}}\n`;

class Fixture extends ReleaseFixture {
  /** Begins a deployment that is not atomic, and does not let time pass. */
  beginPlainly(text: string) {
    return this.backend.stacks.deploy(defineStack(text), noOptions);
  }

  pass(ms: number): Promise<void> {
    return this.cluster.clock.advance(ms);
  }

  async latest() {
    return present((await this.backend.stacks.history("st")).at(-1), "a revision");
  }

  async explain(name: string) {
    return [...(await this.backend.services.health(name)).values()][0]?.deployment;
  }

  /** Returns the subject and one text of each alert that would be raised. */
  alerts(text: "summary" | "cause" | "advice" = "cause"): string[] {
    const findings = new Findings(false);
    const { store, clock } = this.cluster;
    runToCompletion(findServiceTroubles(findings, store.view(), clock.now()));
    const byKey = new Map(findings.troubles.map((trouble) => [trouble.key, trouble]));
    return [...byKey.values()].map(
      (one) => `${one.subject.kind} ${one.subject.name}: ${describeTrouble(one)[text]}`,
    );
  }

  countRows(): number {
    return this.cluster.store.view().table("deployments").size;
  }
}

describe("a result", () => {
  test.each([true, false])("stays when a task crashes later (atomic: %s)", async (isAtomic) => {
    const stack = new Fixture();
    await (isAtomic ? stack.begin(web("app:1")) : stack.beginPlainly(web("app:1")));
    await stack.pass(1_000);
    expect(await stack.outcomes()).toEqual(["updating"]);
    await stack.pass(19_000);
    const { Deployment: record } = await stack.latest();
    const task = present(stack.liveTasks()[0], "a task");
    const now = stack.cluster.clock.now();
    const status = { ...task.status, state: "failed", at: now, appliedAt: now } as const;
    stack.cluster.proposer.commit([updateRow("tasks", task, { status })]);
    for (const ms of [1_000, 5_000, 40_000]) {
      await stack.pass(ms);
      expect(await stack.latest()).toMatchObject({ Outcome: "deployed", Deployment: record });
      expect(await stack.explain("st_web")).toMatchObject({ revision: 1, outcome: "deployed" });
      expect(await stack.backend.stacks.serviceHistory("st_web")).toMatchObject([
        { Outcome: "deployed" },
      ]);
    }
  });

  test("follows one watch of the new version, and has the times of the phases", async () => {
    const stack = new Fixture();
    await stack.deployAtomically(web("app:1"));
    await stack.begin(web("app:2"));
    await stack.pass(5_500);
    const { Phases = [], Result } = (await stack.latest()).Deployment ?? {};
    expect(Phases.map(({ Name }) => Name)).toEqual(["writing", "images", "steps", "update"]);
    const watchedMs = Date.parse(Result?.EndedAt ?? "") - Date.parse(Phases[3]?.StartedAt ?? "");
    expect([Result?.Outcome, Math.round(watchedMs / 1_000)]).toEqual(["deployed", 5]);
  });

  test("waits for a service that crashes at first, unless the deployment is atomic", async () => {
    const stack = new Fixture();
    await stack.deploy(web("crash:1"));
    expect(await stack.latest()).toMatchObject({
      Outcome: "failing",
      Details: "service st_web: its tasks do not keep running: task: non-zero exit (3)",
    });
    stack.cluster.plan = { ...stack.cluster.plan, end: () => null };
    await stack.pass(2 * minuteMs);
    expect(await stack.latest()).toMatchObject({ Outcome: "deployed", Details: "" });
  });

  test("does not depend on a crash before the deployment, whose replacement still waits", async () => {
    const stack = new Fixture();
    const file = (replicas: number) =>
      web("app:1", `, deploy: {replicas: ${replicas}, restart_policy: {delay: 3m}}`);
    await stack.begin(file(1));
    await stack.pass(10_000);
    await stack.kill("st_web");
    stack.cluster.plan = { ...stack.cluster.plan, startMs: () => 20_000 };
    await stack.begin(file(2));
    await stack.pass(5 * minuteMs);
    expect(await stack.outcomes()).toEqual(["deployed", "deployed"]);
  });

  test("stays failed after a recovery, but the stack then returns to that revision", async () => {
    const stack = new Fixture();
    const { plan } = stack.cluster;
    await stack.deploy(web("app:0"));
    await stack.deploy(`${web("app:1")}  api: {image: 'crash:1'}`);
    await stack.pass(11 * minuteMs);
    expect(await stack.outcomes()).toEqual(["deployed", "failed"]);
    stack.cluster.plan = {
      ...plan,
      end: (task) => (task.serviceName === "st_api" ? null : (plan.end?.(task) ?? null)),
    };
    await stack.pass(3 * minuteMs);
    expect((await stack.latest()).Details).toMatch(/its services have recovered$/);
    await stack.deployAtomically(`${web("crash:2")}  api: {image: 'crash:1'}`);
    expect(await stack.outcomes()).toEqual(["deployed", "failed", "rolled back", "deployed"]);
    expect([stack.images("st_web"), stack.images("st_api")]).toEqual([["app:1"], ["crash:1"]]);
  });

  test("is not written while a failure has paused the update", async () => {
    const stack = new Fixture();
    await stack.deploy(web("app:1"));
    await stack.deploy(web("crash:2"));
    expect((await stack.latest()).Deployment).toMatchObject({ Hold: "failure", Result: null });
    stack.cluster.plan = { ...stack.cluster.plan, end: () => null };
    await stack.backend.services.controlRollout("st_web", "resume");
    await stack.pass(2 * minuteMs);
    expect(await stack.outcomes()).toEqual(["deployed", "deployed"]);
  });

  test("of a deployment whose writes never end is incomplete", async () => {
    const stack = new Fixture();
    await stack.deploy(web("app:1"));
    stack.linearize = () =>
      stack.countRows() < 2 ? Promise.resolve() : new Promise<void>(() => {});
    void stack.beginPlainly(web("app:2"));
    await expect.poll(() => stack.countRows()).toBe(2);
    stack.linearize = async () => {};
    await stack.pass(2 * minuteMs);
    expect((await stack.latest()).Deployment?.Result?.Outcome).toBe("incomplete");
  });
});

test("the update of one service is a deployment with one member", async () => {
  const stack = new Fixture();
  await stack.deploy(web("app:1", ", deploy: {update_config: {failure_action: rollback}}"));
  for (const image of ["app:2", "crash:3"]) {
    await stack.update("st_web", (spec) => ({
      ...spec,
      task: { ...spec.task, container: { ...spec.task.container, image } },
    }));
  }
  const history = await stack.backend.stacks.serviceHistory("st_web");
  expect(history.map(({ Outcome }) => Outcome)).toEqual(["deployed", "deployed", "rolled back"]);
  expect(await stack.explain("st_web")).toEqual({
    stack: null,
    revision: 3,
    outcome: "rolled back",
    failedService: "st_web",
  });
  expect([await stack.outcomes(), stack.countRows()]).toEqual([["deployed"], 3]);
  await stack.backend.services.remove("st_web");
  await stack.settle();
  expect(stack.countRows()).toBe(0);
});

test("the row of a service that is already removed does not stay", async () => {
  const stack = new Fixture();
  await stack.deploy(web("app:1"));
  const { meta: _, ...row } = present(
    stack.cluster.store.view().table("deployments").all().next().value,
    "a deployment",
  );
  const subjects = [
    { kind: "service", id: "gone" },
    { kind: "stack", id: "gone" },
  ] as const;
  stack.cluster.proposer.commit(
    subjects.map((subject) =>
      insertRow("deployments", { ...row, id: `${subject.kind}/gone/1`, subject }),
    ),
  );
  await stack.settle();
  expect(stack.countRows()).toBe(1);
});

describe("a failed atomic deployment has one alert, which names", () => {
  const others = `
  web: {image: 'app:1', depends_on: {db: {condition: service_healthy}}, pre_start: [{command: [migrate]}]}
  admin: {image: 'admin:1'}
  front: {image: 'front:1'}`;

  test("the database that has failed the first deployment", async () => {
    const stack = new Fixture();
    await stack.deployAtomically(`services:\n  db: {image: 'crash:1'}${others}`);
    expect(stack.alerts()).toEqual([
      expect.stringMatching(
        /^stack st: revision 1 of stack st was not undone; service st_db: .*exit \(3\)$/,
      ),
    ]);
  });

  test("a new service that crashes while its neighbors start", async () => {
    const stack = new Fixture();
    await stack.begin(`${web("crash:1")}  db: {image: 'db:1'}`);
    const subjects = new Set<string>();
    for (let count = 0; count < 180; count++) {
      await stack.pass(500);
      for (const alert of stack.alerts("summary")) {
        // A service without tasks has its alert only after minutes.
        if (/crash loop|has failed/.test(alert)) subjects.add(alert.split(":")[0] ?? "");
      }
    }
    expect([...subjects]).toEqual(["stack st"]);
    await stack.deployAtomically(`${web("crash:2")}  db: {image: 'db:1'}`);
    await expect(stack.backend.stacks.rollBack("st", null, noOptions)).rejects.toThrow(
      "it skips 1 (failed); none of them has succeeded, so deploy a corrected file",
    );
  });

  test.each([
    ["a changed service", "  front: {image: 'crash:2'}", "st_front"],
    [
      "a new service that the rollback has removed",
      "  front: {image: 'front:1'}\n  backend: {image: 'crash:1', environment: {A: backend}}",
      "st_backend",
    ],
  ])("%s, and not the unchanged database", async (_, changed, name) => {
    const stack = new Fixture();
    const file = `services:\n  db: {image: 'db:1'}${others}`;
    await stack.deployAtomically(file);
    await stack.begin(file.replace("  front: {image: 'front:1'}", changed));
    await stack.settle();
    expect(stack.alerts()).toEqual([
      expect.stringContaining(
        `stack st: revision 2 of stack st was undone in all services; service ${name}: `,
      ),
    ]);
    await stack.pass(2 * minuteMs);
    expect(stack.alerts()).toEqual([]);
  });
});

test.each([
  ["", false],
  [", deploy: {labels: {shoal.http: 'shop.test:80'}}", true],
])(
  "an alert points to the requests only of a service with a route (%#)",
  async (rest, isRouted) => {
    const stack = new Fixture();
    await stack.deployAtomically(web("app:1", rest));
    await stack.begin(web("crash:2", rest));
    await stack.settle();
    expect(stack.alerts("advice").map((one) => one.includes("shoal http logs"))).toEqual([
      isRouted,
    ]);
  },
);

describe("a migration", () => {
  const file = (command: string, image = "app:1") =>
    `${web(image, ", depends_on: {migrate: {condition: service_completed_successfully}}")}  migrate: {image: '${image}', command: [${command}], deploy: {mode: replicated-job, restart_policy: {condition: none}}}`;
  const listOutcomes = async (stack: Fixture) =>
    (await stack.backend.stacks.serviceHistory("st_migrate")).map(({ Outcome }) => Outcome);

  test.each([
    ["in the first deployment", []],
    ["after a good one", [file("good", "app:0")]],
    ["for the second time", [file("broken", "app:0")]],
    ["again without a change", [file("broken")]],
  ])("that fails %s has only the alert of its stack", async (_, earlier) => {
    const stack = new Fixture();
    for (const text of earlier) await stack.deployAtomically(text);
    await stack.begin(file("broken"));
    const subjects = new Set<string>();
    for (let count = 0; count < 200; count++) {
      await stack.pass(250);
      for (const alert of stack.alerts()) subjects.add(alert.split(":")[0] ?? "");
    }
    // The alert of a failed job is sent at once, but that of a service without tasks only later.
    expect(subjects).not.toContain("service st_migrate");
    expect(stack.alerts()).toEqual([expect.stringMatching(/^stack st: /)]);
  });

  test("that is aborted while it runs does not count as deployed", async () => {
    const stack = new Fixture();
    await stack.deployAtomically(file("good"));
    await stack.deployAtomically(file("slow", "app:2"));
    await stack.backend.stacks.abort("st", noOptions);
    await stack.settle();
    expect((await listOutcomes(stack))[1]).toBe("superseded");
  });

  test("is not announced again when its deployment is repeated", async () => {
    const stack = new Fixture();
    await stack.deployAtomically(file("good"));
    await stack.deployAtomically(file("slow", "app:2"));
    expect(await stack.begin(file("slow", "app:2"))).toMatchObject({ Revision: 2, Warnings: [] });
  });

  test("that fails after the abort of its deployment has an alert", async () => {
    const stack = new Fixture();
    await stack.deployAtomically(file("good"));
    await stack.deployAtomically(file("slow-broken", "app:2"));
    await stack.backend.stacks.abort("st", noOptions);
    await stack.pass(10 * minuteMs);
    expect(stack.alerts()).toEqual([
      expect.stringMatching(/^service st_migrate: .*has failed after the rollback/),
    ]);
  });

  test("that succeeds in a later deployment counts as deployed", async () => {
    const stack = new Fixture();
    await stack.deployAtomically(file("broken"));
    expect(await listOutcomes(stack)).toEqual(["failed"]);
    stack.cluster.plan = {
      ...stack.cluster.plan,
      end: (task) => (task.serviceName === "st_web" ? null : { afterMs: 500, state: "complete" }),
    };
    await stack.deployAtomically(file("broken"));
    expect(await stack.outcomes()).toEqual(["failed", "deployed"]);
    expect(await listOutcomes(stack)).toEqual(["deployed"]);
  });

  test.each([
    ["job", file, ["st_migrate: create"]],
    [
      "step",
      (command: string, image = "") => web(image, `, pre_start: [{command: [${command}]}]`),
      [],
    ],
  ])(
    "that runs as a %s is left to finish in the plan of the next deployment",
    async (kind, define, runs) => {
      const stack = new Fixture();
      const withWorker = (command: string, image: string) =>
        `${define(command, image)}\n  worker: {image: '${image}'}`;
      await stack.deployAtomically(withWorker("good", "app:1"));
      await stack.deployAtomically(withWorker("slow", "app:2"));
      const { Services } = await stack.backend.stacks.plan(
        defineStack(withWorker("good", "app:3")),
        {
          showValues: false,
          signal: new AbortController().signal,
        },
      );
      expect(
        Services.flatMap(({ Name, Tasks }) => Tasks.map(({ Action }) => `${Name}: ${Action}`)),
      ).toEqual([...runs, "st_web: replace", "st_worker: replace"]);
      const warnings = Services.flatMap(({ Warnings }) => Warnings).filter((one) => !one.IsRoutine);
      expect(warnings.map(({ Message }) => Message)).toEqual(
        kind === "job" ? [expect.stringContaining("runs again after its running task")] : [],
      );
    },
  );
});

test.each([
  ["app:1", true],
  ["crash:1", false],
])("after %s, a paused update advises a rollback: %s", async (first, isAdvised) => {
  const stack = new Fixture();
  for (const image of [first, "crash:2"]) await stack.deploy(web(image));
  const [health] = (await stack.backend.services.health("st_web")).values();
  expect(health?.state).toBe("update-failed");
  expect(health?.advice?.includes("shoal service rollback")).toBe(isAdvised);
});

test("the summary of a revision lasts for 30 days", async () => {
  const stack = new Fixture();
  await stack.deployAtomically(web("app:0"));
  await stack.deployAtomically(web("crash:1"));
  for (let count = 0; count < 10; count++) await stack.deploy(web(`app:${count + 2}`));
  expect((await stack.backend.stacks.history("st"))[1]).toMatchObject({
    Revision: 2,
    Outcome: "rolled back",
    Details: expect.stringMatching(/^service st_web: .*; too old to restore$/),
    Services: [{ Name: "st_web", Image: "crash:1" }],
    IsSummary: true,
  });
  await expect(stack.backend.stacks.rollBack("st", 1, noOptions)).rejects.toThrow(
    /it is too old to restore; .*"shoal stack rollback --to 12 st"/,
  );
  await stack.pass(31 * 24 * 60 * minuteMs);
  await stack.deploy(web("app:12"));
  expect((await stack.backend.stacks.history("st"))[0]?.Revision).toBe(4);
});

test("an abort does not return to a first revision whose steps never ran", async () => {
  const stack = new Fixture();
  const file = (image: string, step: string) => web(image, `, pre_start: [{command: [${step}]}]`);
  await stack.deploy(file("app:1", "slow"));
  await stack.deploy(file("app:2", "slow"));
  await expect(stack.backend.stacks.abort("st", noOptions)).rejects.toThrow(
    "no earlier version of the stack has run",
  );
});

describe("a swarm with a manager of an earlier release", () => {
  const canary = ", deploy: {labels: {shoal.canary: '1'}}";
  const step = (command: string) => `, pre_start: [{command: [${command}]}]`;

  test.each([
    ["a running step", web("app:2", step("slow")), true, "updating", "deployed"],
    ["a failed step", web("app:2", step("broken")), true, "rolled back", "rolled back"],
    ["a held canary", web("app:2", canary), true, "updating", "updating"],
    ["a held canary", web("app:2", canary), false, "updating", "updating"],
    ["a paused update", web("crash:2"), false, "paused", "paused"],
    ["a finished update", web("app:2"), false, "deployed", "deployed"],
  ])("records %s after its upgrade (%#)", async (name, file, isAtomic, before, after) => {
    const stack = new Fixture();
    stack.setManagerLevel(featureLevels.releases);
    await stack.deployAtomically(web("app:1"));
    await (isAtomic ? stack.deployAtomically(file) : stack.deploy(file));
    const outcomes = await stack.outcomes();
    expect([outcomes[1], stack.countRows()]).toEqual([before, 0]);
    const listWorking = () =>
      stack.liveTasks().flatMap(({ id, spec }) => (spec.container.image === "crash:2" ? [] : id));
    const tasks = listWorking();

    stack.setManagerLevel(currentLevel);
    await stack.pass(10_000);
    const history = await stack.backend.stacks.history("st");
    expect(history.map(({ Outcome }) => Outcome)).toEqual(outcomes);
    expect(history.every(({ Deployment }) => Deployment !== undefined)).toBe(true);
    expect(listWorking()).toEqual(tasks);

    await stack.pass(11 * minuteMs);
    expect((await stack.outcomes())[1]).toBe(after);
    if (name !== "a held canary") return;
    expect((await stack.latest()).Deployment?.Hold).toBe("promotion");
    await stack.backend.stacks.promote("st");
    await stack.settle();
    expect([await stack.outcomes(), stack.images("st_web")]).toEqual([
      ["deployed", "deployed"],
      ["app:2"],
    ]);
  });
});
