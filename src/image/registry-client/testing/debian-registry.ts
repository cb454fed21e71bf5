/**
 * Test helper that runs Debian's docker-registry on a free loopback port, with its files in a test
 * directory.
 */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { findFreePort } from "../../../io/testing/free-port.ts";

export interface DebianRegistry {
  /** The address, as `127.0.0.1:PORT`. */
  readonly host: string;
  stop(): void;
}

/** True if the docker-registry package is installed. */
export const hasDebianRegistry: boolean = (() => {
  try {
    execFileSync("docker-registry", ["--version"], { stdio: "ignore" });
    return true;
  } catch {
    return false;
  }
})();

/**
 * Starts the registry and resolves once it is listening. `settings` is appended to its
 * configuration file.
 */
export async function startDebianRegistry(
  directory: string,
  name: string,
  settings = "",
): Promise<DebianRegistry> {
  const port = await findFreePort();
  const path = join(directory, `${name}.yml`);
  const storage = `storage: {filesystem: {rootdirectory: ${directory}/${name}}}`;
  const http = `http: {addr: "127.0.0.1:${port}"}`;
  writeFileSync(path, `version: 0.1\nlog: {level: info}\n${storage}\n${http}\n${settings}`);
  const stdio = ["ignore", "ignore", "pipe"] as const;
  const server: ChildProcess = spawn("docker-registry", ["serve", path], { stdio: [...stdio] });
  let output = "";
  await new Promise<void>((resolve, reject) => {
    server.stderr?.on("data", (chunk) => {
      output += String(chunk);
      if (output.includes("listening on")) resolve();
    });
    server.once("exit", () => reject(new Error(output)));
  });
  return { host: `127.0.0.1:${port}`, stop: () => void server.kill("SIGKILL") };
}
