/** Reads the Docker CLI's configuration directory: its `config.json` and its contexts. */
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import { errorMessage, failure } from "../lib/errors.ts";
import { readUserFile } from "./user-file.ts";

export type Environment = Readonly<Record<string, string | undefined>>;

export interface Credentials {
  readonly username?: string;
  readonly password?: string;
  readonly identitytoken?: string;
}
export interface DockerConfig {
  readonly auths?: Readonly<Record<string, Credentials & { readonly auth?: string }>>;
  readonly credsStore?: string;
  readonly credHelpers?: Readonly<Record<string, string>>;
  readonly currentContext?: unknown;
}

export interface DockerContext {
  readonly host: string;
  readonly skipsTlsVerify: boolean;
  /** The contents of the TLS files. Each is null if the context does not have it. */
  readonly ca: string | null;
  readonly cert: string | null;
  readonly key: string | null;
}

export interface ContextMetadata {
  readonly Name?: unknown;
  readonly Metadata?: { readonly Description?: unknown; readonly ShoalSwarmID?: unknown };
  readonly Endpoints?: { readonly docker?: { Host?: unknown; SkipTLSVerify?: unknown } };
}

/** Returns the settings, or none if the file is missing. Throws `invalid` if it is unusable. */
export function readDockerConfig(env: Environment): DockerConfig {
  const path = join(configDirectory(env), "config.json");
  return existsSync(path) ? readJson<DockerConfig>(path) : {};
}

/** Throws `invalid` if the context does not exist or has no daemon address. */
export function readDockerContext(env: Environment, name: string): DockerContext {
  const path = join(contextDirectory(env, "meta", name), "meta.json");
  if (!existsSync(path)) {
    throw failure("invalid", `context not found: open ${path}: no such file or directory`);
  }
  const endpoint = readJson<ContextMetadata>(path).Endpoints?.docker;
  if (typeof endpoint?.Host !== "string" || endpoint.Host === "") {
    throw failure("invalid", `${path} has no daemon address`);
  }
  // Only a missing file is skipped. An unreadable one must not turn TLS off.
  const readTlsFile = (file: string): string | null => {
    try {
      return readUserFile(join(contextDirectory(env, "tls", name), "docker", file)).toString(
        "utf8",
      );
    } catch (error) {
      if (((error as Error).cause as NodeJS.ErrnoException).code === "ENOENT") return null;
      throw failure("invalid", errorMessage(error), error);
    }
  };
  return {
    host: endpoint.Host,
    skipsTlsVerify: endpoint.SkipTLSVerify === true,
    ca: readTlsFile("ca.pem"),
    cert: readTlsFile("cert.pem"),
    key: readTlsFile("key.pem"),
  };
}

export function contextDirectory(env: Environment, kind: "meta" | "tls", name: string): string {
  const id = createHash("sha256").update(name).digest("hex");
  return join(configDirectory(env), "contexts", kind, id);
}

export function configDirectory(env: Environment): string {
  return env["DOCKER_CONFIG"] || join(env["HOME"] || homedir(), ".docker");
}

export function readJson<T extends object>(path: string): Partial<T> {
  const text = readUserFile(path).toString("utf8").trim();
  try {
    return (JSON.parse(text || "{}") as T | null) ?? {};
  } catch (error) {
    // Omit the parser's message, because it quotes the file, which may contain passwords.
    throw failure("invalid", `${path} is not valid JSON`, error);
  }
}
