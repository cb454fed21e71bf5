/**
 * Tests how AppArmor profiles are selected and loaded, using fake kernel files and a fake parser.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { silentLog } from "../../../lib/log.ts";
import { AppArmor } from "./apparmor.ts";
import { allExcept } from "./default-profile.ts";

const loads = 'grep -q "^profile docker-default" && echo "docker-default (enforce)" >> "$profiles"';

function host(enabled: string, loaded: string, parserScript: string | null) {
  const folder = mkdtempSync(join(tmpdir(), "shoal-apparmor-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const at = (name: string) => join(folder, name);
  const paths = { enabled: at("enabled"), profiles: at("profiles"), parser: at("parser") };
  writeFileSync(paths.enabled, enabled);
  writeFileSync(paths.profiles, loaded);
  if (parserScript !== null) {
    const text = `#!/bin/sh\nprofiles=${paths.profiles}\n${parserScript}\n`;
    writeFileSync(paths.parser, text, { mode: 0o755 });
  }
  return { appArmor: new AppArmor(silentLog, paths), profiles: paths.profiles };
}

test.each<[string, string, string | null, string, string, string | null]>([
  ["N", "", null, "docker-default", "", null],
  ["N", "", null, "unconfined", "", null],
  ["Y", "", null, "unconfined", "unconfined", null],
  ["Y", "my profile (complain)\n", null, "my profile", "my profile", null],
  ["Y", "docker-default (enforce)\n", "exit 1", "docker-default", "docker-default", null],
  ["Y", "", null, "docker-default", "", "apparmor_parser is not installed"],
  ["Y", "", "echo denied >&2; exit 1", "docker-default", "", "apparmor_parser failed: denied"],
])("enabled %s, loaded %j, parser %j: %s becomes %j", async (enabled, loaded, parser, ...row) => {
  const [requested, applied, warning] = row;
  const { appArmor } = host(enabled, loaded, parser);
  expect(await appArmor.resolve(requested)).toBe(applied);
  expect(appArmor.warnings()).toEqual(warning === null ? [] : [expect.stringContaining(warning)]);
  expect(appArmor.isActive).toBe(enabled === "Y" && warning === null);
});

test.each([
  ["N", "AppArmor is not enabled"],
  ["Y", "it is not loaded"],
])("with enabled %s, a missing profile is refused: %s", async (enabled, reason) => {
  await expect(host(enabled, "", loads).appArmor.resolve("mine")).rejects.toThrow(reason);
});

test("the default profile is loaded once, and again after it was unloaded", async () => {
  const { appArmor, profiles } = host("Y", "", loads);
  for (let round = 0; round < 2; round++) {
    await Promise.all([1, 2, 3].map(() => appArmor.resolve("docker-default")));
    expect(readFileSync(profiles, "utf8")).toBe("docker-default (enforce)\n");
    writeFileSync(profiles, "");
  }
});

test("a pattern excludes one prefix", () => {
  expect(allExcept("/sys/", "fs/c")).toBe("/sys/{[^f],f[^s],fs[^/],fs/[^c]}**");
});
