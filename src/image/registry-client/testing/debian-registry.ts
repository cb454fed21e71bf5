/** For tests: Debian's docker-registry on loopback, on a free port, with its files in a folder of the test. */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";

export interface DebianRegistry {
  /** `127.0.0.1:PORT`. */
  readonly host: string;
  stop(): void;
}

/** False where the package docker-registry is not installed. */
export const hasDebianRegistry: boolean = (() => {
  try {
    execFileSync("docker-registry", ["--version"], { stdio: "ignore" });
    return true;
  } catch {
    return false;
  }
})();

/** Resolves once it listens. `settings`: more lines of its configuration. */
export async function startDebianRegistry(
  folder: string,
  name: string,
  settings = "",
): Promise<DebianRegistry> {
  const port = await new Promise<number>((resolve) => {
    const probe = createServer().listen(0, "127.0.0.1", () => {
      const address = probe.address() as { readonly port: number };
      probe.close(() => resolve(address.port));
    });
  });
  const path = join(folder, `${name}.yml`);
  const storage = `storage: {filesystem: {rootdirectory: ${folder}/${name}}}`;
  const http = `http: {addr: "127.0.0.1:${port}"}`;
  writeFileSync(path, `version: 0.1\nlog: {level: info}\n${storage}\n${http}\n${settings}`);
  const stdio = ["ignore", "ignore", "pipe"] as const;
  const server: ChildProcess = spawn("docker-registry", ["serve", path], { stdio: [...stdio] });
  let said = "";
  await new Promise<void>((resolve, reject) => {
    server.stderr?.on("data", (chunk) => {
      said += String(chunk);
      if (said.includes("listening on")) resolve();
    });
    server.once("exit", () => reject(new Error(said)));
  });
  return { host: `127.0.0.1:${port}`, stop: () => void server.kill("SIGKILL") };
}
