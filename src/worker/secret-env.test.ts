import { expect, test } from "vitest";
import { aTask } from "../model/testing/rows.ts";
import type { AssignedTask } from "../wire/session.ts";
import { buildSecretEnvFiles } from "./secret-env.ts";

/** Returns the environment file of a task that has one secret with the target `key`. */
function build(label: string, content: string | Buffer, env: readonly string[] = []): string {
  const task = aTask("t1", { serviceLabels: { "shoal.secret-env": label } });
  const secret = { id: "s1", name: "shop_key", file: { name: "key", uid: "0", gid: "0", mode: 0 } };
  const container = { ...task.spec.container, env, secrets: [secret] };
  const assigned = { ...task, spec: { ...task.spec, container } } as unknown as AssignedTask;
  const file = {
    target: "/run/secrets/key",
    content: Buffer.from(content),
    uid: 0,
    gid: 0,
    mode: 0,
  };
  return Buffer.concat(buildSecretEnvFiles(assigned, [file]).map((env) => env.content)).toString();
}

const longest = "x".repeat(128 * 1024 - 3);

test.each([
  ["one final newline is removed", "A=key", "a=b\n\n", "A=a=b\n\0"],
  ["a value may be empty", "A=key", "\n", "A=\0"],
  ["a secret can set several variables", "A=key, B=/run/secrets/key", "é", "A=é\0B=é\0"],
  ["a variable may reach the kernel's limit", "A=key", longest, `A=${longest}\0`],
])("%s", (_name, label, content, expected) => {
  expect(build(label, content)).toBe(expected);
});

test.each<[string, string, string | Buffer, string[]?]>([
  ["secret shop_key: the secret contains a NUL byte", "A=key", "a\0b"],
  ["not valid UTF-8", "A=key", Buffer.of(0xff)],
  ["limit of 128 KiB", "A=key", `${longest}x`],
  ["1024 KiB in total", [..."ABCDEFGHI"].map((name) => `${name}=key`).join(), longest],
  ["no secret with the target shop_key (its targets: key)", "A=shop_key", "a"],
  ["the variable A is set twice", "A=key,A=key", "a"],
  ["the variable B is set twice", "B=key", "a", ["B=1"]],
])("the task fails with: %s", (message, label, content, env) => {
  expect(() => build(label, content, env)).toThrow(message);
});
