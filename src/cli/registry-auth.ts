/** Looks up the registry credentials that `docker login` stored. */
import { spawnSync } from "node:child_process";
import { errorMessage, failure } from "../lib/errors.ts";
import { parseReference } from "../specs/image/reference.ts";
import type { Terminal } from "./cli.ts";
import { type Credentials, type DockerConfig, readDockerConfig } from "./docker-config.ts";

/** The key under which the Docker CLI stores the credentials of Docker Hub. */
const hubAddress = "https://index.docker.io/v1/";
/** How long a credential helper may take, including a passphrase prompt, in milliseconds. */
const helperTimeoutMs = 120_000;

/** Returns the `X-Registry-Auth` header for the registry of an image. Throws `invalid`. */
export function registryAuthHeader(env: Terminal["env"], image: string): Record<string, string> {
  if (/^(sha256:)?[0-9a-f]{64}$/.test(image)) return {};
  const { domain } = parseReference(image);
  const address = domain === "docker.io" ? hubAddress : domain;
  const config = readConfig(env);
  const helper = config.credHelpers?.[address] ?? config.credsStore;
  const credentials = helper
    ? runCredentialHelper(env, helper, address)
    : storedCredentials(config, address);
  const json = JSON.stringify(
    credentials === null ? {} : { ...credentials, serveraddress: address },
  );
  // Go's decoder expects padded URL-safe base64.
  const encoded = Buffer.from(json).toString("base64").replaceAll("+", "-").replaceAll("/", "_");
  return { "x-registry-auth": encoded };
}

function readConfig(env: Terminal["env"]): DockerConfig {
  try {
    return readDockerConfig(env);
  } catch (error) {
    throw failure("invalid", `reading registry credentials: ${errorMessage(error)}`, error);
  }
}

function storedCredentials({ auths }: DockerConfig, address: string): Credentials | null {
  const registryHost = (key: string) => key.replace(/^https?:\/\//, "").split("/")[0];
  const entry =
    auths?.[address] ??
    Object.entries(auths ?? {}).find(([key]) => registryHost(key) === address)?.[1];
  if (entry === undefined) return null;
  const { auth, ...rest } = entry;
  if (!auth) return rest;
  const [username = "", password = ""] = Buffer.from(auth, "base64").toString().split(/:(.*)/s);
  return { ...rest, username, password };
}

function runCredentialHelper(
  env: Terminal["env"],
  helper: string,
  address: string,
): Credentials | null {
  const program = `docker-credential-${helper}`;
  const { error, status, stdout } = spawnSync(program, ["get"], {
    input: address,
    env,
    encoding: "utf8",
    timeout: helperTimeoutMs,
    killSignal: "SIGKILL",
    stdio: ["pipe", "pipe", "inherit"],
  });
  const helperError = (problem: string) =>
    failure("invalid", `getting the credentials of ${address} from ${program}: ${problem}`);
  if (status === null) throw helperError(errorMessage(error ?? "it was killed by a signal"));
  if (status !== 0) {
    if (stdout.includes("credentials not found")) return null;
    throw helperError(stdout.trim() || `exit status ${status}`);
  }
  try {
    const { Username, Secret } = JSON.parse(stdout) as { Username: string; Secret: string };
    return Username === "<token>"
      ? { identitytoken: Secret }
      : { username: Username, password: Secret };
  } catch {
    throw helperError("its output is not valid JSON");
  }
}
