/** Runs a Docker credential helper on this node. */

import { execute, type ProgramResult } from "../../io/programs/execute.ts";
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
  const input = host === "docker.io" ? hubAddress : host;
  const result = await execute(name, ["get"], {
    input,
    timeoutMs: helperTimeoutMs,
    outputBytesMax,
    signal,
  });
  if (result.problem !== null) throw failure("invalid", `${name} ${describeFailure(result)}`);
  const credentials = parseOutput(result.stdout, host);
  if (credentials !== null) return credentials;
  throw failure("invalid", `${name} did not print JSON with Username and Secret`);
}

function describeFailure({ outcome, problem, stdout, stderr }: ProgramResult): string {
  if (outcome === "missing") return "is not installed in the daemon's PATH on this node";
  if (outcome === "timed-out") return `did not finish within ${helperTimeoutMs / 1000} s`;
  if (outcome !== "exited") return `failed: ${problem}`;
  // Helpers print their errors on standard output. JSON there could contain the secret.
  const [line = ""] = (stderr.trim() || stdout.replace(/\{.*/s, "").trim()).split("\n");
  return `failed: ${line.slice(0, 200) || problem}`;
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
