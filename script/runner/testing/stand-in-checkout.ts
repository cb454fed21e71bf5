/** A checkout with the real scripts and runner, whose tests and programs are stand-ins. */
import { spawnSync } from "node:child_process";
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { build } from "rolldown";
import { onTestFinished } from "vitest";

const copied = [
  ...["script", ".ci", ".node-version", "package.json", "vitest.config.ts"],
  "tidy/reset-between-files.ts",
];
const commandMsMax = 120_000;

export class StandInCheckout {
  readonly root: string = fs.mkdtempSync(join(tmpdir(), "shoal-checkout-"));

  /** Creates a checkout that is removed after the current test. Its setup does nothing. */
  static async create(): Promise<StandInCheckout> {
    const checkout = new StandInCheckout();
    const { root } = checkout;
    onTestFinished(() => fs.rmSync(root, { recursive: true, force: true }));
    const filter = (path: string) => !path.endsWith(".test.ts");
    for (const path of copied) fs.cpSync(path, join(root, path), { recursive: true, filter });
    for (const name of ["test-main", "release-main"]) {
      const output = { file: join(root, `dist/script/runner/${name}.js`) };
      await build({ input: `script/runner/${name}.ts`, platform: "node", output });
    }
    checkout.writeProgram("script/setup", "");
    for (const name of ["tsc", "biome"]) checkout.writeProgram(`node_modules/.bin/${name}`, "");
    for (const path of ["node_modules/vitest", "node_modules/.bin/vitest"]) {
      fs.symlinkSync(resolve(path), join(root, path));
    }
    checkout.write("script/runner/durations.json", '{ "short": {}, "sample": {} }');
    checkout.write("native/Cargo.toml", "");
    checkout.writeProgram("path/cargo", "");
    checkout.writeProgram("path/rustc", "echo /");
    checkout.writeProgram("path/id", "echo 0");
    checkout.write("cluster-tests/lib/bundle-programs.ts", "export function setup() {}");
    for (const path of ["package/build.mjs", "tidy/seed-properties.ts"]) checkout.write(path, "");
    checkout.write("cluster-tests/lib/shared-swarm-setup.ts", "export function setup() {}");
    return checkout;
  }

  write(path: string, text: string): void {
    fs.mkdirSync(dirname(join(this.root, path)), { recursive: true });
    fs.writeFileSync(join(this.root, path), text);
  }

  /** Programs in the folder `path` come first in PATH. */
  writeProgram(path: string, script: string): void {
    this.write(path, `#!/bin/sh\n${script}\n`);
    fs.chmodSync(join(this.root, path), 0o755);
  }

  writeTest(path: string, body: string): void {
    this.write(path, `import * as fs from "node:fs";\nimport { test } from "vitest";\n${body}\n`);
  }

  read(path: string): string {
    return fs.readFileSync(join(this.root, path), "utf8");
  }

  /** The variables of a command, without those of the surrounding test run. */
  get environment(): Record<string, string> {
    const PATH = `${this.root}/path:${dirname(process.execPath)}:${process.env["PATH"]}`;
    return { PATH, HOME: this.root, TMPDIR: this.root, NO_COLOR: "1" };
  }

  run(command: string): { readonly code: number | null; readonly output: string } {
    const { status, stdout } = spawnSync("bash", ["-c", `exec 2>&1; ${command}`], {
      cwd: this.root,
      env: this.environment,
      encoding: "utf8",
      timeout: commandMsMax,
    });
    return { code: status, output: stdout };
  }
}
