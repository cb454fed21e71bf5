import { existsSync, mkdtempSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { shareLogin } from "./ssh-sharing.ts";

/** Replaces ssh with a program that prints this configuration. */
function share(configuration: string) {
  const directory = mkdtempSync(join(tmpdir(), "shoal-ssh-"));
  writeFileSync(join(directory, "ssh"), `#!/bin/sh\necho '${configuration}'\n`, { mode: 0o755 });
  vi.stubEnv("PATH", directory);
  onTestFinished(() => {
    vi.unstubAllEnvs();
    rmSync(directory, { recursive: true });
  });
  const destination = { user: null, host: "a.test", port: null };
  return shareLogin({ kind: "ssh", host: "ssh://a.test", destination, path: "/a", options: [] });
}

test("the socket of a shared login is in a private directory, which is removed", () => {
  const login = share("user a\ncontrolmaster false");
  const option = login?.options.find((one) => one.startsWith("ControlPath=")) ?? "";
  const directory = dirname(option.slice("ControlPath=".length));
  expect(statSync(directory).mode & 0o777).toBe(0o700);
  login?.close();
  expect(existsSync(directory)).toBe(false);
});

test.each(["controlmaster auto", "controlmaster false\ncontrolpath /home/a/.ssh/master", ""])(
  "an ssh with the configuration %j is left as it is",
  (configuration) => {
    expect(share(configuration)).toBeNull();
  },
);
