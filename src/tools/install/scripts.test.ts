import { spawnSync } from "node:child_process";
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { repositoryScript } from "./scripts.ts";

/** A server whose rpm and dnf only record their arguments. Its dnf cannot reach the repository. */
function createServer() {
  const root = mkdtempSync(join(tmpdir(), "shoal-repository-"));
  onTestFinished(() => rmSync(root, { recursive: true }));
  mkdirSync(join(root, "bin"));
  for (const [name, code] of Object.entries({ rpm: 0, dnf: 1 })) {
    writeFileSync(
      join(root, "bin", name),
      `#!/bin/sh\necho ${name} "$@" >> ${root}/calls\nexit ${code}`,
    );
    chmodSync(join(root, "bin", name), 0o755);
  }
  const file = join(root, "etc/yum.repos.d/shoal.repo");
  return {
    file,
    calls: () => readFileSync(join(root, "calls"), "utf8").replaceAll(root, ""),
    addRepository() {
      const script = repositoryScript("rpm", "https://releases.example.com/shoal", root);
      const env = { PATH: `${root}/bin:${process.env["PATH"]}` };
      expect(spawnSync("sh", ["-c", script], { env, input: "key" }).status).toBe(0);
      return readFileSync(file, "utf8");
    },
  };
}

const settings = "enabled=0\nskip_if_unavailable=1\n";

test("the dnf repository has its key imported, and stays out of the host's own updates", () => {
  const server = createServer();
  expect(server.addRepository()).toContain(settings);
  expect(server.calls()).toBe(
    "rpm --import /etc/pki/rpm-gpg/RPM-GPG-KEY-shoal\ndnf -q -y makecache --repo shoal\n",
  );
});

test("the file of an earlier release is corrected, but not one that a user has changed", () => {
  const server = createServer();
  const current = server.addRepository();
  writeFileSync(server.file, current.replace(settings, ""));
  expect(server.addRepository()).toBe(current);
  const changed = current.replace("enabled=0", "enabled=1");
  writeFileSync(server.file, changed);
  expect(server.addRepository()).toBe(changed);
});
