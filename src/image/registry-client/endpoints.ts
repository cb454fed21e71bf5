/** Where a registry is asked: its mirrors, itself, and in the clear where that is allowed (moby registry/service_v2.go). */
import { lookup } from "node:dns/promises";
import { readdir, readFile } from "node:fs/promises";
import { isIP } from "node:net";
import { join } from "node:path";
import { failure } from "../../lib/errors.ts";
import type { RegistryCredentials } from "../../model/registry.ts";
import { isWithin } from "./http/proxy.ts";

export interface RegistrySettings {
  /** URLs that are asked before Docker Hub, in order. */
  readonly registryMirrors: readonly string[];
  /** `host`, `host:port` or CIDR. */
  readonly insecureRegistries: readonly string[];
  /** Has a folder for each `host:port` with its CA and client certificates; docker's is /etc/docker/certs.d. */
  readonly certificatesDirectory: string;
  /** PEM of the swarm's root when `host` is the address of one of its managers; null: it is another's. */
  readonly swarmRoot?: (host: string) => string | null;
}
/** Certificates of one endpoint, as PEM. */
export interface EndpointTls {
  readonly authorities: readonly string[];
  readonly certificate: string | null;
  readonly key: string | null;
  /** False: whoever answers is believed. */
  readonly verify: boolean;
  /** Root whose certificates are good for every name: nodes are certified by their id, not by their address. */
  readonly swarmRoot?: string;
}
export interface Endpoint {
  /** Without a slash at its end; `/v2/…` follows. */
  readonly base: string;
  readonly isMirror: boolean;
  readonly tls: EndpointTls;
  /** The login of a mirror, which never gets the user's credentials for Docker Hub. */
  readonly credentials?: RegistryCredentials;
}

export const hubDomain = "docker.io";
const hubHost = "registry-1.docker.io";
const alwaysInsecure: readonly string[] = ["127.0.0.0/8", "::1/128"];

/** The endpoints of a reference's domain, in the order in which they are asked. */
export async function endpointsOf(
  domain: string,
  settings: RegistrySettings,
): Promise<readonly Endpoint[]> {
  const host = domain === hubDomain ? hubHost : domain;
  const { tls, insecure } = await securityOf(host, settings);
  const own = [{ base: `https://${host}`, isMirror: false, tls }];
  if (insecure) own.push({ base: `http://${host}`, isMirror: false, tls });
  if (domain !== hubDomain) return own;
  const mirrors = settings.registryMirrors.map(async (text) => {
    const url = new URL(text);
    const base = `${url.origin}${url.pathname.replace(/\/+$/, "")}`;
    const credentials = await readLogin(
      join(settings.certificatesDirectory, url.host, "credentials"),
    );
    const mirror = { base, isMirror: true, tls: (await securityOf(url.host, settings)).tls };
    return credentials === null ? mirror : { ...mirror, credentials };
  });
  return [...(await Promise.all(mirrors)), ...own];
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

async function securityOf(
  host: string,
  settings: RegistrySettings,
): Promise<{ readonly tls: EndpointTls; readonly insecure: boolean }> {
  const insecure = await isInsecure(host, settings.insecureRegistries);
  const tls = await readTls(settings.certificatesDirectory, host, !insecure);
  const swarmRoot = settings.swarmRoot?.(host.replace(/:\d+$/, "")) ?? null;
  return { tls: swarmRoot === null ? tls : { ...tls, swarmRoot }, insecure };
}

/** Whether `host` may go without TLS, or with a certificate that nobody knows: by name, or by the addresses it has. */
async function isInsecure(host: string, listed: readonly string[]): Promise<boolean> {
  if (listed.includes(host)) return true;
  const name = host.replace(/:\d+$/, "").replace(/^\[|\]$/g, "");
  if (listed.includes(name)) return true;
  const blocks = [...alwaysInsecure, ...listed.filter((item) => item.includes("/"))];
  // Docker Hub is asked by everybody and is never in such a block: no look-up for it.
  if (host === hubHost) return false;
  const addresses = isIP(name) === 0 ? await addressesOf(name) : [name];
  return addresses.some((address) => blocks.some((block) => isWithin(address, block)));
}

async function addressesOf(name: string): Promise<readonly string[]> {
  try {
    return (await lookup(name, { all: true })).map(({ address }) => address);
  } catch {
    // The request itself will say that the name is unknown.
    return [];
  }
}

/** `*.crt` are authorities, `X.cert` with `X.key` a client's pair. */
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
  for (const name of certificates) requirePartner(names, name, ".cert", ".key");
  for (const name of names.filter((item) => item.endsWith(".key"))) {
    requirePartner(names, name, ".key", ".cert");
  }
  const [pair] = certificates;
  return {
    authorities: await Promise.all(names.filter((name) => name.endsWith(".crt")).map(read)),
    certificate: pair === undefined ? null : await read(pair),
    key: pair === undefined ? null : await read(pair.replace(/\.cert$/, ".key")),
    verify,
  };
}

function requirePartner(names: readonly string[], name: string, from: string, to: string): void {
  const partner = `${name.slice(0, -from.length)}${to}`;
  if (names.includes(partner)) return;
  throw failure(
    "invalid",
    from === ".cert"
      ? `missing key ${partner} for client certificate ${name}. CA certificates must use the extension .crt`
      : `missing client certificate ${partner} for key ${name}`,
  );
}
