/** Lists and changes the contexts in the Docker CLI's configuration directory. */
import {
  existsSync,
  mkdirSync,
  readdirSync,
  realpathSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, join } from "node:path";
import { errorMessage, failure } from "../lib/errors.ts";
import {
  type ContextMetadata,
  configDirectory,
  contextDirectory,
  type Environment,
  readDockerConfig,
  readJson,
} from "./docker-config.ts";

export interface StoredContext {
  readonly name: string;
  readonly description: string;
  readonly host: string;
  /** The swarm for which `shoal swarm create` wrote the context, or null for any other context. */
  readonly swarmId: string | null;
}

export interface NewContext extends StoredContext {
  readonly skipsTlsVerify?: boolean;
  /** The contents of `ca.pem`, `cert.pem` and `key.pem`. */
  readonly tlsFiles?: Readonly<Record<string, Buffer>>;
}

/** Throws Docker's error for a name that it does not accept. */
export function checkContextName(name: string): void {
  if (name === "default") throw failure("invalid", '"default" is a reserved context name');
  if (/^[a-zA-Z0-9][a-zA-Z0-9_.+-]+$/.test(name)) return;
  throw failure(
    "invalid",
    `context name ${JSON.stringify(name)} is invalid, names are validated against regexp "^[a-zA-Z0-9][a-zA-Z0-9_.+-]+$"`,
  );
}

export function findContext(env: Environment, name: string): StoredContext | null {
  return readContext(contextDirectory(env, "meta", name));
}

export function listContexts(env: Environment): readonly StoredContext[] {
  const directory = join(configDirectory(env), "contexts/meta");
  const ids = existsSync(directory) ? readdirSync(directory) : [];
  return ids
    .flatMap((id) => readContext(join(directory, id)) ?? [])
    .sort((a, b) => a.name.localeCompare(b.name));
}

export function writeContext(env: Environment, context: NewContext): void {
  // The TLS files come first, so that an interruption leaves no context that connects without them.
  const directory = join(contextDirectory(env, "tls", context.name), "docker");
  for (const [file, content] of Object.entries(context.tlsFiles ?? {})) {
    writeFile(join(directory, file), content);
  }
  writeJson(join(contextDirectory(env, "meta", context.name), "meta.json"), {
    Name: context.name,
    Metadata: { Description: context.description, ShoalSwarmID: context.swarmId },
    Endpoints: { docker: { Host: context.host, SkipTLSVerify: context.skipsTlsVerify ?? false } },
  });
}

/** The other settings of the context are kept. */
export function setContextHost(env: Environment, name: string, Host: string): void {
  const path = join(contextDirectory(env, "meta", name), "meta.json");
  const metadata = readJson<ContextMetadata>(path);
  const docker = { ...metadata.Endpoints?.docker, Host };
  writeJson(path, { ...metadata, Endpoints: { ...metadata.Endpoints, docker } });
}

export function removeContext(env: Environment, name: string): void {
  for (const kind of ["meta", "tls"] as const) {
    rmSync(contextDirectory(env, kind, name), { recursive: true, force: true });
  }
}

/** Null selects the default context. The other settings of the file are kept. */
export function setCurrentContext(env: Environment, name: string | null): void {
  const config = { ...readDockerConfig(env), currentContext: name ?? undefined };
  writeJson(join(configDirectory(env), "config.json"), config);
}

function readContext(directory: string): StoredContext | null {
  const path = join(directory, "meta.json");
  if (!existsSync(path)) return null;
  const { Name, Metadata, Endpoints } = readJson<ContextMetadata>(path);
  const text = (value: unknown) => (typeof value === "string" ? value : "");
  return {
    name: text(Name),
    description: text(Metadata?.Description),
    host: text(Endpoints?.docker?.Host),
    swarmId: text(Metadata?.ShoalSwarmID) || null,
  };
}

function writeJson(path: string, value: object): void {
  writeFile(path, `${JSON.stringify(value, null, "\t")}\n`);
}

/** Replaces the file in one step, because config.json may hold the only copy of a registry login. */
function writeFile(path: string, content: string | Buffer): void {
  try {
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    const target = existsSync(path) ? realpathSync(path) : path;
    const mode = existsSync(path) ? statSync(target).mode : 0o600;
    const temporary = `${target}.${process.pid}.tmp`;
    writeFileSync(temporary, content, { mode, flush: true });
    renameSync(temporary, target);
  } catch (error) {
    throw failure("internal", `writing ${path}: ${errorMessage(error)}`, error);
  }
}
