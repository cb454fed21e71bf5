/**
 * Parses the secret that describes a restic repository. Error messages never contain its values.
 */
import { failure, type ShoalError } from "../lib/errors.ts";
import type { LabelParser } from "./label-parsers.ts";

export interface BackupRepository {
  readonly location:
    | { readonly kind: "directory"; readonly path: string }
    | { readonly kind: "s3" }
    | SftpLocation;
  /** The environment variables for restic. */
  readonly variables: Readonly<Record<string, string>>;
}

export interface SftpLocation {
  readonly kind: "sftp";
  /** The host, with an optional `user@` prefix. */
  readonly destination: string;
  readonly port: string | null;
  /** If null, ssh uses the configuration of the node's root user. */
  readonly privateKey: string | null;
  readonly knownHosts: string | null;
}

/** The secret is sent to a node in one request, and is passed in the environment of a process. */
const secretBytesMax: number = 16 * 1024;

/** Other variables are refused, because some of them make restic run commands or read files. */
const allowedVariables: readonly string[] = [
  "RESTIC_REPOSITORY",
  "RESTIC_PASSWORD",
  "RESTIC_COMPRESSION",
  "RESTIC_PACK_SIZE",
  "AWS_ACCESS_KEY_ID",
  "AWS_SECRET_ACCESS_KEY",
  "AWS_SESSION_TOKEN",
  "AWS_DEFAULT_REGION",
  "AWS_REGION",
  "SSH_PRIVATE_KEY",
  "SSH_KNOWN_HOSTS",
];
const credentialVariables = ["RESTIC_PASSWORD", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"];

export const backupSecretName: LabelParser<string> = {
  expected: "the name of a secret that sets RESTIC_REPOSITORY and RESTIC_PASSWORD",
  parse: (text) => (/^[a-zA-Z0-9][\w.-]{0,63}$/.test(text) ? text : undefined),
};

type Reject = (reason: string) => ShoalError;

/** Parses the base64-encoded content of a secret. Throws ShoalError("invalid") if it is invalid. */
export function parseBackupRepository(secretName: string, data: string): BackupRepository {
  const content = Buffer.from(data, "base64");
  const reject: Reject = (reason) =>
    failure("invalid", `secret ${secretName} is not a valid backup secret: ${reason}`);
  if (content.length > secretBytesMax) throw reject(`it is larger than ${secretBytesMax} bytes`);
  const all = parseVariables(content.toString(), reject);
  for (const name of ["RESTIC_REPOSITORY", "RESTIC_PASSWORD"]) {
    if (!all[name]) throw reject(`it does not set ${name}`);
  }
  const { SSH_PRIVATE_KEY, SSH_KNOWN_HOSTS, AWS_REGION, ...variables } = all;
  if (AWS_REGION !== undefined) variables["AWS_DEFAULT_REGION"] ??= AWS_REGION;
  const location = parseLocation(all, reject);
  if (location.kind !== "sftp" && (SSH_PRIVATE_KEY ?? SSH_KNOWN_HOSTS) !== undefined) {
    throw reject("SSH_PRIVATE_KEY and SSH_KNOWN_HOSTS apply only to an sftp: repository");
  }
  return { location, variables };
}

/** Returns true if a secret is meant to describe a repository, even if it is invalid. */
export function namesBackupRepository(data: string): boolean {
  const text = Buffer.from(data.slice(0, 2 * secretBytesMax), "base64").toString();
  return /^[ \t]*(?:export[ \t]+)?RESTIC_REPOSITORY=/m.test(text);
}

/** Removes the repository's credentials from the output of restic. */
export function redactCredentials({ variables }: BackupRepository, output: string): string {
  return credentialVariables.reduce((text, name) => {
    const value = variables[name];
    return value ? text.replaceAll(value, "***") : text;
  }, output);
}

/**
 * Parses lines of the form `[export] NAME=VALUE`. A value in quotes can span lines. Nothing is
 * expanded or unescaped.
 */
function parseVariables(content: string, reject: Reject): Record<string, string> {
  if (content.includes("\0")) throw reject("it is not text");
  const variables: Record<string, string> = {};
  const lines = content.split(/\r?\n/);
  for (let index = 0; index < lines.length; index++) {
    const line = (lines[index] ?? "").trim();
    if (line === "" || line.startsWith("#")) continue;
    const position = `line ${index + 1}`;
    const [, name, text = ""] = /^(?:export\s+)?([A-Za-z_]\w*)=(.*)$/s.exec(line) ?? [];
    if (name === undefined) throw reject(`${position} does not have the form NAME=VALUE`);
    if (!allowedVariables.includes(name)) {
      // Other text before an equals sign may be a part of a password.
      const shown = /^[A-Z][A-Z0-9]*(?:_[A-Z0-9]+)+$/.test(name) ? name : "a variable";
      throw reject(
        `${position} sets ${shown}, which is not supported; use only ${allowedVariables.join(", ")}`,
      );
    }
    const quote = /^["']/.exec(text)?.[0];
    const parts = [quote === undefined ? text : text.slice(1)];
    while (quote !== undefined && !parts.at(-1)?.includes(quote) && index + 1 < lines.length) {
      parts.push((lines[++index] ?? "").trimEnd());
    }
    const value = parts.join("\n");
    if (quote !== undefined && (value === "" || value.indexOf(quote) !== value.length - 1)) {
      throw reject(`the value on ${position} does not end with its closing quote`);
    }
    variables[name] = quote === undefined ? value : value.slice(0, -1);
  }
  return variables;
}

function parseLocation(
  variables: Readonly<Record<string, string>>,
  reject: Reject,
): BackupRepository["location"] {
  const text = variables["RESTIC_REPOSITORY"] ?? "";
  const path = text.replace(/^local:/, "");
  if (path.startsWith("/")) return { kind: "directory", path };
  if (text.startsWith("s3:")) {
    if (text.includes("@")) throw reject("RESTIC_REPOSITORY must not contain credentials");
    // Without keys, restic would use the credentials of the node itself.
    if (!variables["AWS_ACCESS_KEY_ID"] || !variables["AWS_SECRET_ACCESS_KEY"]) {
      throw reject("an s3: repository needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
    }
    return { kind: "s3" };
  }
  const match =
    /^sftp:\/\/((?:\w[\w.-]*@)?(?:\w[\w.-]*|\[[\da-f:]+\]))(?::(\d+))?\/./i.exec(text) ??
    /^sftp:((?:\w[\w.-]*@)?\w[\w.-]*):./.exec(text);
  if (match === null) {
    throw reject(
      "RESTIC_REPOSITORY must be an absolute path, s3:URL/BUCKET, sftp:USER@HOST:PATH or sftp://USER@HOST:PORT/PATH",
    );
  }
  const privateKey = variables["SSH_PRIVATE_KEY"] || null;
  const knownHosts = variables["SSH_KNOWN_HOSTS"] || null;
  if (privateKey !== null && knownHosts === null) {
    throw reject("SSH_PRIVATE_KEY needs SSH_KNOWN_HOSTS, which ssh-keyscan HOST prints");
  }
  const destination = (match[1] ?? "").replace(/[[\]]/g, "");
  return { kind: "sftp", destination, port: match[2] ?? null, privateKey, knownHosts };
}
