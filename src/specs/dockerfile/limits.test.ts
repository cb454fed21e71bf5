/**
 * Verifies that a Dockerfile or ignore file that exceeds a limit is rejected with that limit named,
 * and that unusual files within the limits are accepted.
 */
import { expect, test } from "vitest";
import type { InstantMs } from "../../lib/clock.ts";
import { emptyImageConfig } from "../image/config.ts";
import { evaluateGlobalArgs } from "./build-arguments.ts";
import { applyConfigInstruction } from "./configure.ts";
import { parseIgnore } from "./ignore.ts";
import { buildKitRules as rules } from "./rules.ts";
import { afterStep, scratchState, stageVariables } from "./stage-state.ts";
import { readDockerfile } from "./stages.ts";

/** Applies the instructions of the first stage to an empty image, and returns its configuration. */
function build(text: string) {
  const file = readDockerfile(text);
  evaluateGlobalArgs(file, "", new Map(), new Map());
  let state = scratchState(emptyImageConfig, { os: "linux", architecture: "amd64", variant: "" });
  for (const instruction of file.stages[0]?.instructions ?? []) {
    const options = {
      variables: stageVariables(state),
      escape: file.escape,
      hasCommand: false,
      rules,
    };
    const config = applyConfigInstruction(state.file.config, instruction, options);
    state = afterStep(state, instruction.text, config, {
      key: "",
      diffId: null,
      createdAt: 0 as InstantMs,
    });
  }
  return state.file.config;
}
const lines = (count: number, line: (at: number) => string) =>
  Array.from({ length: count }, (_, at) => `${line(at)}\n`).join("");
const large = (kind: string) => `${kind} a=xxxxxxxx\n${`${kind} a=$a$a\n`.repeat(16)}`;
const from = "FROM scratch\n";

test.each([
  ["lines", from + "\n".repeat(300_000), "at most 200000 lines"],
  ["instructions", from + "USER a\n".repeat(5_000), "at most 5000 instructions"],
  ["names", `${from}LABEL ${"a=b \\\n".repeat(30_000)}c=d`, "at most 20000 names"],
  ["stages", from.repeat(1_001), "at most 1000 stages"],
  [
    "instruction text",
    `${from}ENV ${"a=b c=d e=f \\\n".repeat(100_000)}`,
    "at most 1000000 characters",
  ],
  [
    "configuration",
    from + large("ENV") + lines(300, (at) => `ENV b${at}=$a`),
    "more than 8388608 bytes",
  ],
  ["trimming", `${from + large("ENV")}ENV b=${`\${a##*}`.repeat(100)}`, "16000000 steps"],
  ["replacing", `${from + large("ENV")}ENV b=\${a//x/$a}`, "16000000 steps"],
  [
    "arguments before FROM",
    large("ARG") + lines(100, (at) => `ARG b${at}=$a`) + from,
    "16000000 steps",
  ],
  ["nesting", `${from}ENV a=${`\${a:-`.repeat(9_000)}${"}".repeat(9_000)}`, "more than 100 levels"],
  ["ports", `${from}EXPOSE ${"1-65535 ".repeat(8_000)}`, "at most 131070 ports"],
  ["ONBUILD", `${from}${"ONBUILD ".repeat(8_000)}USER a`, "Chaining ONBUILD"],
  ["a duration", `${from}HEALTHCHECK --interval=${"111s".repeat(40)}! CMD x`, "invalid duration"],
])("rejects input that exceeds the limit on %s", (_, text, message) => {
  expect(() => build(text)).toThrow(message);
});

test("long runs of whitespace and many variables in one instruction take linear time", () => {
  const blanks = " ".repeat(60_000);
  const pairs = lines(19_000, (at) => `v${at}=1 \\`);
  const { env, user } = build(
    `#a=b${blanks}c\n${from}${`USER${blanks}u\n`.repeat(5)}ENV ${pairs}v0=2`,
  );
  expect([user, env.length, env[1]]).toEqual(["u", 19_001, "v0=2"]);
});

test("limits the size of ignore patterns and the work to match one path", () => {
  expect(() => parseIgnore("some/file\n".repeat(30_000))).toThrow("more than 250000 characters");
  const isIgnored = parseIgnore(`**/*${"a".repeat(100)}b\n`.repeat(1_000));
  expect(isIgnored("src/index.ts")).toBe(false);
  expect(() => isIgnored("a".repeat(250))).toThrow("more than 4000000 steps");
});
