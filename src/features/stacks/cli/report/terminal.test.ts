/** What a deployment leaves on a terminal, whose screen an emulator computes. */

import { PassThrough, Writable } from "node:stream";
import xterm from "@xterm/xterm";
import { expect, test } from "vitest";
import { runShoal } from "../../../../cli/program.ts";
import { command, say } from "../../../../lib/advice.ts";
import { openSwarm, type ReleaseSwarm } from "../testing/release-swarm.ts";
import { Screen } from "./screen.ts";
import { formatElapsed, Summary } from "./summary.ts";

const args = "stack deploy --resolve-image=never --atomic --wait -c - st".split(" ");
const file = (image: string, step: string) =>
  `services: {web: {image: '${image}', pre_start: [{command: [${step}]}]}, db: {image: 'db:1'}}`;

interface Options {
  readonly env?: Record<string, string>;
  readonly columns?: number;
  readonly rows?: number;
  /** The user presses Ctrl-C when the terminal has received this text. */
  readonly interruptAt?: string;
}

async function deploy(swarm: ReleaseSwarm, text: string, options: Options = {}) {
  const { env, columns = 100, rows = 24, interruptAt } = options;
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
    args,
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
