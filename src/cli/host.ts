/** Selects the daemon from the global flags, the environment and the Docker CLI's contexts. */
import { readFileSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";
import {
  defaultSocketPath,
  parseSshDestination,
  type SshDestination,
} from "../io/ssh/ssh-destination.ts";
import { errorMessage, failure } from "../lib/errors.ts";
import {
  type DockerContext,
  type Environment,
  readDockerConfig,
  readDockerContext,
} from "./docker-config.ts";

/** The socket of the local daemon. */
const defaultHost = `unix://${defaultSocketPath}`;
/** The context that stands for --host, DOCKER_HOST, SHOAL_HOST or the local socket. */
const defaultContext = "default";
const defaultPort = 2375;
const defaultTlsPort = 2376;

export interface TlsMaterial {
  readonly ca: string;
  readonly cert: string | null;
  readonly key: string | null;
  /** Whether to verify the daemon's certificate. The connection is encrypted in either case. */
  readonly verify: boolean;
}
export interface SshEndpoint {
  readonly kind: "ssh";
  readonly host: string;
  readonly destination: SshDestination;
  /** The daemon's socket on the server. */
  readonly path: string;
  /** Options of ssh, each as `NAME=VALUE`. */
  readonly options: readonly string[];
}
export type Endpoint =
  | SshEndpoint
  | { readonly kind: "unix"; readonly host: string; readonly path: string }
  | {
      readonly kind: "tcp";
      readonly host: string;
      readonly address: string;
      readonly port: number;
      readonly tls: TlsMaterial | null;
    };

export interface HostOptions {
  readonly host: string | null;
  readonly context?: string | null;
  /** These two are null without their flags, and then the environment decides. */
  readonly tls: boolean | null;
  readonly tlsVerify: boolean | null;
  readonly caFile: string | null;
  readonly certFile: string | null;
  readonly keyFile: string | null;
}

/**
 * Resolves the endpoint. Throws `invalid` for a malformed address or an unusable context, and so
 * never falls back to the local socket when another daemon is selected.
 */
export function resolveEndpoint(options: HostOptions, env: Environment): Endpoint {
  const context = selectedContext(options, env);
  if (context !== null) return contextEndpoint(context, options, env);
  const host = options.host || defaultEndpointHost(env);
  const verify = options.tlsVerify ?? Boolean(env["DOCKER_TLS_VERIFY"]);
  // As in the Docker CLI, `--tlsverify=false` also enables TLS.
  const withTls =
    verify || options.tlsVerify !== null || (options.tls ?? Boolean(env["DOCKER_TLS"]));
  const endpoint = parseHost(host, withTls ? () => readTls(options, verify, env) : null);
  if (/^[\w.-]+@/.test(host)) {
    throw endpointError(`invalid bind address format: ${host}. For SSH, write ssh://${host}`);
  }
  if (endpoint === null) throw endpointError(`invalid bind address format: ${host}`);
  return endpoint;
}

/** Returns the address of the context "default". */
export function defaultEndpointHost(env: Environment): string {
  return env["DOCKER_HOST"] || env["SHOAL_HOST"] || defaultHost;
}

/**
 * Returns the name of the selected context, or null for the default one. The order is Docker's:
 * --context, --host, DOCKER_HOST (and SHOAL_HOST), DOCKER_CONTEXT, the current context.
 */
export function selectedContext(options: HostOptions, env: Environment): string | null {
  if (options.context && options.host !== null) {
    throw failure("invalid", "conflicting options: cannot specify both --host and --context");
  }
  const hasHost = Boolean(options.host || env["DOCKER_HOST"] || env["SHOAL_HOST"]);
  const name =
    options.context || (hasHost ? defaultContext : env["DOCKER_CONTEXT"] || currentContext(env));
  return name === defaultContext ? null : name;
}

/** Returns whether the command line selects a daemon. */
export function hasHostFlag({ host, context }: HostOptions): boolean {
  return host !== null || (Boolean(context) && context !== defaultContext);
}

function currentContext(env: Environment): string {
  try {
    return String(readDockerConfig(env).currentContext || defaultContext);
  } catch (error) {
    throw endpointError(
      `reading the current context: ${errorMessage(error)}. Repair the file, or select a daemon with --context or --host.`,
    );
  }
}

function contextEndpoint(name: string, options: HostOptions, env: Environment): Endpoint {
  const contextError = (problem: string): Error =>
    endpointError(`context ${JSON.stringify(name)}: ${problem}`);
  const { tls: usesTls, tlsVerify, caFile, certFile, keyFile } = options;
  if ((usesTls ?? tlsVerify) !== null || caFile || certFile || keyFile) {
    throw contextError(
      "a context has its own TLS settings. Remove the --tls flags, or use --host.",
    );
  }
  let context: DockerContext;
  try {
    context = readDockerContext(env, name);
  } catch (error) {
    throw contextError(errorMessage(error));
  }
  const { host, skipsTlsVerify, ca, cert, key } = context;
  const withTls = skipsTlsVerify || (ca ?? cert ?? key) !== null;
  const tls = { ca: ca ?? "", cert, key, verify: !skipsTlsVerify };
  const endpoint = parseHost(host, withTls ? () => tls : null);
  if (endpoint !== null) return endpoint;
  throw contextError(
    `cannot connect to ${host}: only unix://, tcp:// and ssh:// addresses are supported`,
  );
}

/** Returns null if the address is malformed. `loadTls` is called only for a TCP address. */
export function parseHost(host: string, loadTls: (() => TlsMaterial) | null): Endpoint | null {
  if (host.startsWith("unix://")) {
    const path = host.slice("unix://".length);
    return path === "" ? null : { kind: "unix", host, path };
  }
  if (host.startsWith("ssh://")) {
    const [, login = "", path = "/"] = /^(ssh:\/\/[^/]*)(\/.*)?$/.exec(host) ?? [];
    const destination = parseSshDestination(login);
    if (destination === null) return null;
    return {
      kind: "ssh",
      host,
      destination,
      path: path === "/" ? defaultSocketPath : path,
      options: [],
    };
  }
  const match = /^(?:tcp:\/\/|https?:\/\/)?(\[[0-9a-fA-F:]+\]|[^:/@]*)(?::(\d+))?\/?$/.exec(host);
  if (match === null || (host.includes("://") && !/^(tcp|https?):\/\//.test(host))) return null;
  const address = (match[1] || "127.0.0.1").replace(/^\[|\]$/g, "");
  const port = Number(match[2] ?? (loadTls === null ? defaultPort : defaultTlsPort));
  if (port < 1 || port > 65535) return null;
  const tls = loadTls?.() ?? null;
  return { kind: "tcp", host: host.includes("://") ? host : `tcp://${host}`, address, port, tls };
}

function readTls(options: HostOptions, verify: boolean, env: Environment): TlsMaterial {
  const directory = env["DOCKER_CERT_PATH"] || join(homedir(), ".docker");
  const read = (file: string | null, name: string, isRequired: boolean): string | null => {
    const path = file ?? join(directory, name);
    try {
      return readFileSync(path, "utf8");
    } catch (error) {
      const isMissing = (error as NodeJS.ErrnoException).code === "ENOENT";
      if (isMissing && file === null && !isRequired) return null;
      const reason = isMissing ? "no such file or directory" : errorMessage(error);
      throw endpointError(`open ${path}: ${reason}`);
    }
  };
  return {
    ca: read(options.caFile, "ca.pem", verify) ?? "",
    cert: read(options.certFile, "cert.pem", false),
    key: read(options.keyFile, "key.pem", false),
    verify,
  };
}

function endpointError(problem: string): Error {
  return failure("invalid", `Failed to initialize: unable to resolve docker endpoint: ${problem}`);
}
