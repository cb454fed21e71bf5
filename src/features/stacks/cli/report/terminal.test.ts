/** What a deployment leaves on a terminal, whose screen an emulator computes. */

import { PassThrough, Writable } from "node:stream";
import xterm from "@xterm/xterm";
import { expect, test } from "vitest";
import { runShoal } from "../../../../cli/program.ts";
import { runCli } from "../../../../cli/testing/fixture-engine.ts";
import { command, type Message, say, withCode } from "../../../../lib/advice.ts";
import { updateRow } from "../../../../store/actions.ts";
import { writeProject } from "../testing/project-folder.ts";
import { openSwarm, type ReleaseSwarm } from "../testing/release-swarm.ts";
import { DeploymentFailure } from "./events.ts";
import { Screen } from "./screen.ts";
import { formatElapsed, Summary } from "./summary.ts";

const args = "stack deploy --resolve-image=never --atomic --wait -c - st".split(" ");
const file = (image: string, step: string) =>
  `services: {web: {image: '${image}', pre_start: [{command: [${step}]}]}, db: {image: 'db:1'}}`;

interface Options {
  readonly env?: Record<string, string>;
  readonly columns?: number;
  readonly rows?: number;
  readonly words?: readonly string[];
  /** The user presses Ctrl-C when the terminal has received this text. */
  readonly interruptAt?: string;
}

async function deploy(swarm: ReleaseSwarm, text: string, options: Options = {}) {
  const { env, columns = 100, rows = 24, words = args, interruptAt } = options;
  const interrupt = new AbortController();
  let raw = "";
  const stream = new Writable({
    write(chunk, _encoding, done) {
      raw += chunk;
      if (interruptAt !== undefined && raw.includes(interruptAt)) interrupt.abort();
      done();
    },
  });
  const out = Object.assign(stream, { isTTY: true, columns, rows });
  const terminal = { out, err: out, input: () => new PassThrough().end(text), now: Date.now };
  const code = await runShoal(
    words,
    { ...terminal, env: { ...swarm.env, ...env } },
    interrupt.signal,
  );
  const emulator = new xterm.Terminal({ cols: columns, rows, convertEol: true });
  await new Promise<void>((resolve) => emulator.write(raw, resolve));
  const { active } = emulator.buffer;
  const lines = Array.from({ length: active.length }, (_, row) =>
    active.getLine(row)?.translateToString(true),
  );
  emulator.dispose();
  return {
    code,
    raw,
    screen: lines
      .join("\n")
      .trimEnd()
      .replace(/ +[\d.]+s\b/g, " Ns"),
  };
}

test("a good deployment leaves its phases, its services and its revision", async () => {
  const swarm = await openSwarm();
  await swarm.stack.deployAtomically(file("app:1", "migrate"));
  const { code, raw, screen } = await deploy(swarm, file("app:2", "migrate"));
  expect(screen.split("\n")).toEqual([
    "✓ Checked the stack Ns",
    "✓ Sent the changes Ns",
    "✓ Pulled images Ns",
    "✓ Ran release steps Ns",
    "  │ st_web step 1 | app:2 migrate",
    "✓ Updated services Ns",
    "  ✓ st_web  1 of 1 running",
    "  · unchanged: st_db",
    "",
    "✓ Deployed revision 2 of stack st in Ns",
  ]);
  expect([code, raw.includes("\x1b[32m"), raw.includes("Updating services")]).toEqual([
    0,
    true,
    true,
  ]);
});

test("a failed deployment shows its cause, its output as text, and what was undone", async () => {
  const swarm = await openSwarm();
  await swarm.stack.deployAtomically(file("app:1", "migrate"));
  const { code, raw, screen } = await deploy(swarm, file("app:2", 'broken, "\\e[2J"'), {
    env: { NO_COLOR: "1", LANG: "C" },
  });
  expect(code).toBe(1);
  expect(screen).toMatch(
    /^x Running release steps Ns\n\+ Rolled back Ns {2}to revision 1\n\nx Revision 2 of stack st failed after Ns\n.*exited with code 3/m,
  );
  expect(screen).toContain(
    "  Last output of st_web:\n  | app:2 broken \\u001b[2J\n\n  The stack has returned to revision 1.",
  );
  expect(screen).toMatch(/Next:\n(.*\n)* {4}shoal stack history st$/);
  expect(raw.replaceAll("\x1b", "^")).not.toMatch(/\^\[\d+m|\^\[2J|[^\n -~]/);
});

test("Ctrl-C says that the managers continue, and the advised commands work", async () => {
  const swarm = await openSwarm();
  await swarm.stack.deployAtomically(file("app:1", "migrate"));
  const options = { interruptAt: "Running release steps", columns: 200 };
  const { code, raw, screen } = await deploy(swarm, file("app:2", "slow"), options);
  expect([code, raw.includes("\x1b[?25l")]).toEqual([130, false]);
  expect(screen).toMatch(
    /· Running release steps Ns\n\nThe deployment continues on the managers.*"shoal stack abort st"$/,
  );
  expect(await swarm.stack.outcomes()).toEqual(["deployed", "updating"]);
  expect(await swarm.shoal("abort")).toMatchObject({ code: 0 });
});

test("a small terminal keeps no remains of the live lines", async () => {
  const names = Array.from({ length: 8 }, (_, index) => `a-service-with-a-very-long-name-${index}`);
  const text = JSON.stringify({
    services: Object.fromEntries(names.map((name) => [name, { image: "app:1" }])),
  });
  const { screen, raw } = await deploy(await openSwarm(), text, { columns: 40, rows: 6 });
  expect(raw).toContain("more lines");
  expect(screen).not.toMatch(/Updating|more lines|[⠀-⣿]/);
  expect(screen.match(/st_a-service/g)).toHaveLength(8);
});

test.each<Options>([{ env: { TERM: "dumb" } }, { env: { CI: "true" } }, { columns: 30 }])(
  "a terminal with %j gets plain lines",
  async (options) => {
    const swarm = await openSwarm();
    await swarm.stack.deployAtomically(file("app:1", "migrate"));
    const { raw } = await deploy(swarm, file("app:1", "migrate"), options);
    expect([raw.includes("\x1b"), raw.endsWith("Stack st converged\n")]).toEqual([false, true]);
  },
);

test("a build is one line, unless it fails", () => {
  const summary = new Summary("deploy", 0);
  const screen = new Screen(summary, { hasColor: false, hasUnicode: true, columns: () => 40 });
  for (const build of [
    { kind: "begin", images: ["st_web", "st_worker"], isUpload: false },
    { kind: "step", name: "[1/2] COPY . ." },
    { kind: "cached" },
    { kind: "step", name: "[2/2] RUN make" },
    { kind: "output", text: "compiling\nno rule" },
  ] as const) {
    summary.add({ kind: "build", build }, 0);
  }
  expect(screen.live(1_000, 10)).toEqual([
    "⠋ Building st_web, st_worker    1.0s  [2/2] RUN make",
    "  │ compiling",
  ]);
  summary.close(2_000, false);
  const [, phase = expect.unreachable()] = summary.phases;
  expect(screen.ended(phase, false)).toEqual([
    "✓ Built st_web, st_worker       2.0s  1 of 2 steps cached",
  ]);
  expect(screen.ended({ ...phase, hasFailed: true }, false).slice(1)).toEqual([
    "  │ compiling",
    "  │ no rule",
  ]);
});

test("a warning is broken between words, but not within a command", () => {
  const look = { hasColor: false, hasUnicode: true, columns: () => 40 };
  const warning = say`service st_web is not ready; see ${command("service explain", "st_web")}`;
  expect(new Screen(new Summary("deploy", 0), look).warning(warning)).toEqual([
    "! Warning: service st_web is not ready;",
    '  see "shoal service explain st_web"',
  ]);
});

test("a repeated command follows the deployment that is in progress", async () => {
  const swarm = await openSwarm();
  await swarm.stack.deployAtomically(file("app:1", "migrate"));
  swarm.stack.cluster.plan = { ...swarm.stack.cluster.plan, startMs: () => 10_000 };
  await deploy(swarm, file("app:2", "migrate"), { interruptAt: "Sent the changes" });
  const { screen } = await deploy(swarm, file("app:2", "migrate"));
  expect(screen).toContain(
    "✓ st_web  1 of 1 running\n  · unchanged: st_db\n\n✓ Deployed revision 2",
  );
});

test("a phase that was never seen in progress has the manager's duration", () => {
  const summary = new Summary("deploy", 0);
  summary.add({ kind: "phase", name: "images", managerTime: "2030-01-01T00:00:00.000Z" }, 1_000);
  summary.add({ kind: "phase", name: "steps", managerTime: "2030-01-01T00:00:00.200Z" }, 5_000);
  expect(summary.phases.map(({ startedAt }) => startedAt)).toEqual([0, 1_000, 1_200]);
  expect([9_999, 26_400, 185_000].map(formatElapsed)).toEqual(["9.9s", "26s", "3m05s"]);
});

test("a deployment over a service that already crashes shows the error, the output and the logs", async () => {
  const swarm = await openSwarm();
  const crashing = "services: {worker: {image: 'crash:2'}}";
  await swarm.stack.deployAtomically("services: {worker: {image: 'app:1'}}");
  await swarm.deploy(crashing);
  await swarm.stack.settle();
  const { screen } = await deploy(swarm, crashing, { columns: 200 });
  expect(screen).toMatch(/st_worker: .*task: non-zero exit \(3\)\n/);
  expect(screen).toContain("Last output of st_worker:\n  │ crash:2\n");
  expect(screen).toMatch(/Next:\n {4}shoal service logs \w+\n/);
});

test("a service that the rollback has removed has its output, and a command for its logs", async () => {
  const swarm = await openSwarm({ hasArchive: true });
  await swarm.stack.deployAtomically("services: {web: {image: 'app:1'}}");
  const words = [...args, "--prune"];
  const { screen } = await deploy(swarm, "services: {app: {image: 'crash:2'}}", { words });
  expect(screen).toContain("Last output of st_app:\n  │ crash:2\n");
  const [, advised = ""] = /Next:\n {4}shoal (logs --task \w+ st_app)\n/.exec(screen) ?? [];
  const { code, out } = await runCli(advised.split(" "), swarm.env);
  expect([code, out]).toEqual([0, expect.stringContaining("| crash:2\n")]);

  await swarm.stack.settle();
  const { err } = await runCli(["service", "logs", advised.split(" ")[2] ?? ""], swarm.env);
  const [, search = ""] = /no such task or service: \w+; .*"shoal (.*)"/.exec(err) ?? [];
  expect((await runCli(search.split(" "), swarm.env)).out).toContain("| crash:2\n");
});

test("a failed first deployment has nothing to roll back to", async () => {
  const { screen } = await deploy(await openSwarm(), "services: {web: {image: 'crash:1'}}");
  expect(screen).toContain("✗ Updating services Ns\n· Nothing to roll back to\n\n");
});

test("an unchanged service that recovers during a deployment is not left as not running", async () => {
  const swarm = await openSwarm();
  const { stack } = swarm;
  await stack.deployAtomically(file("app:1", "migrate"));
  stack.cluster.plan = { ...stack.cluster.plan, startMs: () => 20_000 };
  const [task = expect.unreachable()] = stack.cluster.running(stack.service("st_db").id);
  const status = { ...task.status, state: "failed", at: stack.cluster.clock.now() } as const;
  stack.cluster.proposer.commit([updateRow("tasks", task, { status })]);
  const { screen, raw } = await deploy(swarm, file("app:2", "migrate"));
  expect(raw).toMatch(/st_db +0 of 1 running/);
  expect(screen).toContain("✓ st_web  1 of 1 running\n  · unchanged: st_db\n\n✓ Deployed");
}, 30_000);

test("the notes about a project follow the phases", async () => {
  const text =
    "services: {job: {image: 'app:1'}, web: {image: 'app:1', depends_on: {job: {condition: service_completed_successfully}}}}";
  const path = `${writeProject({ "compose.yaml": text })}/compose.yaml`;
  const words = ["stack", "deploy", "--resolve-image=never", "-f", path, "st"];
  const { screen } = await deploy(await openSwarm(), "", { words });
  expect(screen).toMatch(
    /✓ Updated services[\s\S]*\n\nService st_job:\n {4}it is a job.*\n[\s\S]*✓ Deployed/,
  );
});

function showFailure(message: Message, output: readonly string[], columns: number): string[] {
  const summary = new Summary("deploy", 0);
  summary.stack = "st";
  const details = { cause: "", service: "st_web", task: null, output, undoing: null, notes: [] };
  const screen = new Screen(summary, { hasColor: false, hasUnicode: true, columns: () => columns });
  return screen.failure(new DeploymentFailure("failed-precondition", message, details), 0);
}

test("a line of output loses its colors, and takes at most three rows", () => {
  const output = ["\x1b[1;31merror\x1b[0m\x1b[2J\x07", "x".repeat(4_000), "語".repeat(100)];
  expect(showFailure("", output, 40).filter((line) => line.includes("│"))).toEqual([
    "  │ error\\u001b[2J\\u0007",
    `  │ ${"x".repeat(113)}...`,
    expect.stringMatching(/^ {2}│ 語{56,57}\.{3}$/),
  ]);
});

test.each([
  ["wrong-port", "services.web.deploy.labels"],
  ["no-suitable-node", "services.web.deploy.placement"],
  ["pull-failed", "services.web.image"],
  ["unhealthy", "services.web.healthcheck"],
] as const)("a failure with the code %s names the key %s", (code, key) => {
  expect(showFailure(withCode(code, ""), [], 200).at(-1)).toContain(key);
});
