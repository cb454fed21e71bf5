/** Runs a Docker credential helper on this node. */
import { execFile } from "node:child_process";
import { failure } from "../../lib/errors.ts";
import type { RegistryCredentials } from "../../model/registry.ts";
import { readCredentials } from "../../model/registry-auth.ts";

const helperTimeoutMs = 30_000;
const outputBytesMax: number = 64 * 1024;
/** The name under which credential helpers know Docker Hub. */
const hubAddress = "https://index.docker.io/v1/";

/** Runs `docker-credential-PROGRAM get` from the daemon's PATH. Throws ShoalError("invalid") if it fails. */
export async function runCredentialHelper(
  program: string,
  host: string,
  signal: AbortSignal,
): Promise<RegistryCredentials> {
  const name = `docker-credential-${program}`;
  const output = await new Promise<string>((resolve, reject) => {
    const limits = { timeout: helperTimeoutMs, maxBuffer: outputBytesMax };
    const options = { ...limits, killSignal: "SIGKILL", signal } as const;
    const child = execFile(name, ["get"], options, (error, stdout, stderr) => {
      if (error === null) return resolve(stdout);
      // Helpers print their errors on standard output. JSON there could contain the secret.
      const [line = ""] = (stderr.trim() || stdout.replace(/\{.*/s, "").trim()).split("\n");
      const reason =
        error.code === "ENOENT"
          ? "is not installed in the daemon's PATH on this node"
          : error.killed
            ? `did not finish within ${helperTimeoutMs / 1000} s`
            : `failed: ${line.slice(0, 200) || `exit status ${error.code}`}`;
      reject(failure("invalid", `${name} ${reason}`));
    });
    // A helper can exit without reading its input.
    child.stdin?.on("error", () => {}).end(host === "docker.io" ? hubAddress : host);
  });
  const credentials = parseOutput(output, host);
  if (credentials !== null) return credentials;
  throw failure("invalid", `${name} did not print JSON with Username and Secret`);
}

function parseOutput(output: string, serverAddress: string): RegistryCredentials | null {
  try {
    const { Username: username, Secret: secret } = JSON.parse(output);
    return readCredentials(
      username === "<token>"
        ? { identityToken: secret, serverAddress }
        : { username, password: secret, serverAddress },
    );
  } catch {
    // The parser's message is not used, because it quotes the output.
    return null;
  }
}
