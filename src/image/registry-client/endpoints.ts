/**
 * Resolves the endpoints of a registry: its mirrors, HTTPS, and plain HTTP where allowed (moby
 * registry/service_v2.go).
 */

import { lookup } from "node:dns/promises";
import { readdir, readFile } from "node:fs/promises";
import { isIP } from "node:net";
import { join } from "node:path";
import { isInCidr } from "../../io/http-client/proxy.ts";
import type { EndpointTls } from "../../io/http-client/trust.ts";
import { failure } from "../../lib/errors.ts";
import { getHost } from "../../lib/host-port.ts";
import type { RegistryCredentials } from "../../model/registry.ts";

export interface RegistrySettings {
  /** The URLs to try before Docker Hub, in order. */
  readonly registryMirrors: readonly string[];
  /** Each entry is `host`, `host:port` or a CIDR block. */
  readonly insecureRegistries: readonly string[];
  /**
   * Contains a directory of CA and client certificates for each `host:port`, like Docker's
   * /etc/docker/certs.d.
   */
  readonly certificatesDirectory: string;
  /**
   * Returns the swarm's root certificate as PEM if `host` is one of its managers, otherwise null.
   */
  readonly swarmRoot?: (host: string) => string | null;
}
export interface Endpoint {
  /** The base URL without a trailing slash. `/v2/…` is appended to it. */
  readonly base: string;
  readonly isMirror: boolean;
  readonly tls: EndpointTls;
  /** The mirror's own credentials. A mirror never gets the user's Docker Hub credentials. */
  readonly credentials?: RegistryCredentials;
}

export const hubDomain = "docker.io";
const hubHost = "registry-1.docker.io";
const alwaysInsecure: readonly string[] = ["127.0.0.0/8", "::1/128"];

/** Returns the endpoints for a registry domain, in the order in which to try them. */
export async function resolveEndpoints(
  domain: string,
  settings: RegistrySettings,
): Promise<readonly Endpoint[]> {
  const host = domain === hubDomain ? hubHost : domain;
  const { tls, insecure } = await loadSecuritySettings(host, settings);
  const directEndpoints = [{ base: `https://${host}`, isMirror: false, tls }];
  if (insecure) directEndpoints.push({ base: `http://${host}`, isMirror: false, tls });
  if (domain !== hubDomain) return directEndpoints;
  const mirrors = settings.registryMirrors.map(async (text) => {
    const url = new URL(text);
    const base = `${url.origin}${url.pathname.replace(/\/+$/, "")}`;
    const credentials = await readLogin(
      join(settings.certificatesDirectory, url.host, "credentials"),
    );
    const mirror = {
      base,
      isMirror: true,
      tls: (await loadSecuritySettings(url.host, settings)).tls,
    };
    return credentials === null ? mirror : { ...mirror, credentials };
  });
  return [...(await Promise.all(mirrors)), ...directEndpoints];
}

/** Reads a file that contains `USER:PASSWORD`. Returns null if it does not exist. */
async function readLogin(path: string): Promise<RegistryCredentials | null> {
  const text = await readFile(path, "utf8").catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOENT" || error.code === "ENOTDIR") return null;
    throw error;
  });
  if (text === null) return null;
  const [, username, password] = /^([^:\n]+):(.*)\r?\n?$/.exec(text) ?? [];
  if (username === undefined || password === undefined) {
    throw failure(
      "invalid",
      `reading a mirror's login: ${path} must contain one line, USER:PASSWORD`,
    );
  }
  return { username, password, identityToken: "", registryToken: "", serverAddress: "" };
}

async function loadSecuritySettings(
  host: string,
  settings: RegistrySettings,
): Promise<{ readonly tls: EndpointTls; readonly insecure: boolean }> {
  const insecure = await isInsecure(host, settings.insecureRegistries);
  const tls = await readTls(settings.certificatesDirectory, host, !insecure);
  const swarmRoot = settings.swarmRoot?.(getHost(host)) ?? null;
  return { tls: swarmRoot === null ? tls : { ...tls, swarmRoot }, insecure };
}

/**
 * Returns true if `host` may be used without TLS or with an untrusted certificate. It is matched by
 * name and by resolved address.
 */
async function isInsecure(host: string, insecureRegistries: readonly string[]): Promise<boolean> {
  if (insecureRegistries.includes(host)) return true;
  const name = getHost(host);
  if (insecureRegistries.includes(name)) return true;
  const blocks = [...alwaysInsecure, ...insecureRegistries.filter((item) => item.includes("/"))];
  // Docker Hub is never in an insecure CIDR block, so skip the DNS lookup for this common case.
  if (host === hubHost) return false;
  const addresses = isIP(name) === 0 ? await resolveAddresses(name) : [name];
  return addresses.some((address) => blocks.some((block) => isInCidr(address, block)));
}

async function resolveAddresses(name: string): Promise<readonly string[]> {
  try {
    return (await lookup(name, { all: true })).map(({ address }) => address);
  } catch {
    // The request itself will report the DNS failure.
    return [];
  }
}

/**
 * Loads a host's certificates. `*.crt` files are CAs, and `X.cert` with `X.key` is a client key
 * pair.
 */
async function readTls(root: string, host: string, verify: boolean): Promise<EndpointTls> {
  const directory = join(root, host);
  let names: readonly string[];
  try {
    names = (await readdir(directory)).sort();
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    if (code === "ENOENT" || code === "ENOTDIR") {
      return { authorities: [], certificate: null, key: null, verify };
    }
    throw error;
  }
  const read = (name: string) => readFile(join(directory, name), "utf8");
  const certificates = names.filter((name) => name.endsWith(".cert"));
  for (const name of certificates) requireMatchingFile(names, name, ".cert", ".key");
  for (const name of names.filter((item) => item.endsWith(".key"))) {
    requireMatchingFile(names, name, ".key", ".cert");
  }
  const [clientCertificate] = certificates;
  return {
    authorities: await Promise.all(names.filter((name) => name.endsWith(".crt")).map(read)),
    certificate: clientCertificate === undefined ? null : await read(clientCertificate),
    key:
      clientCertificate === undefined
        ? null
        : await read(clientCertificate.replace(/\.cert$/, ".key")),
    verify,
  };
}

function requireMatchingFile(
  names: readonly string[],
  name: string,
  extension: string,
  matchingExtension: string,
): void {
  const matchingFile = `${name.slice(0, -extension.length)}${matchingExtension}`;
  if (names.includes(matchingFile)) return;
  throw failure(
    "invalid",
    extension === ".cert"
      ? `missing key ${matchingFile} for client certificate ${name}. CA certificates must use the extension .crt`
      : `missing client certificate ${matchingFile} for key ${name}`,
  );
}
