/** Identifies the Docker CLI on PATH, for the tests that compare `shoal` with it. */
import { spawnSync } from "node:child_process";

/**
 * Returns 28, or 29 for that and any later version. Returns 0 for an older or a missing command.
 * The version follows from the API version, because conda-forge's builds do not report their own.
 */
export function dockerMajorVersion(): 0 | 28 | 29 {
  const { stdout } = spawnSync("docker", ["version", "--format", "{{.Client.DefaultAPIVersion}}"], {
    env: {
      PATH: process.env["PATH"] ?? "",
      HOME: "/nonexistent",
      DOCKER_HOST: "unix:///nonexistent",
    },
    encoding: "utf8",
  });
  const minor = Number(/^1\.(\d+)/.exec(stdout ?? "")?.[1] ?? 0);
  if (minor >= 52) return 29;
  return minor >= 48 ? 28 : 0;
}
