/** The certificate authorities that TLS connections to registries, proxies and web servers trust. */
import { X509Certificate } from "node:crypto";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import {
  type ConnectionOptions,
  checkServerIdentity,
  createSecureContext,
  type DetailedPeerCertificate,
  rootCertificates,
  type SecureContext,
} from "node:tls";

/** The TLS settings of one endpoint. Certificates and keys are PEM-encoded. */
export interface EndpointTls {
  readonly authorities: readonly string[];
  readonly certificate: string | null;
  readonly key: string | null;
  /** If false, the server certificate is not verified. */
  readonly verify: boolean;
  /**
   * A root CA whose certificates are accepted for any host name, because node certificates contain
   * the node ID and not its address.
   */
  readonly swarmRoot?: string;
}

import type { Environment } from "./proxy.ts";

/** The CA bundles of Linux distributions, in the order in which Go programs try them. The first that exists is used. */
const caBundlePaths: readonly string[] = [
  "/etc/ssl/certs/ca-certificates.crt",
  "/etc/pki/tls/certs/ca-bundle.crt",
  "/etc/ssl/ca-bundle.pem",
  "/etc/pki/tls/cacert.pem",
  "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
  "/etc/ssl/cert.pem",
];
/** Directories whose certificates are trusted in addition to the bundle. */
const caDirectories: readonly string[] = ["/etc/ssl/certs", "/etc/pki/tls/certs"];

/** TLS settings that verify servers against the system's CAs only. */
export const systemTls: EndpointTls = {
  authorities: [],
  certificate: null,
  key: null,
  verify: true,
};

export class TrustStore {
  readonly #environment: Environment;
  /**
   * Creating a context parses every CA certificate, so all endpoints without their own certificates
   * share one.
   */
  #systemContext: SecureContext | null = null;

  constructor(environment: Environment) {
    this.#environment = environment;
  }

  /** Returns the options of `tls.connect` for an endpoint. */
  optionsFor(
    tls: EndpointTls,
  ): Pick<ConnectionOptions, "secureContext" | "rejectUnauthorized" | "checkServerIdentity"> {
    const { verify, swarmRoot } = tls;
    return {
      secureContext: this.#contextFor(tls),
      rejectUnauthorized: verify,
      ...(swarmRoot !== undefined && { checkServerIdentity: identityCheckForRoot(swarmRoot) }),
    };
  }

  #contextFor({ authorities, certificate, key, swarmRoot }: EndpointTls): SecureContext {
    const extraAuthorities = [...authorities, ...(swarmRoot === undefined ? [] : [swarmRoot])];
    const create = () =>
      createSecureContext({
        ca: [...systemAuthorities(this.#environment), ...extraAuthorities],
        // As in Go, an intermediate CA or the server's own certificate may be the trust anchor.
        allowPartialTrustChain: true,
        ...(certificate !== null && key !== null && { cert: certificate, key }),
      });
    if (extraAuthorities.length > 0 || certificate !== null) return create();
    this.#systemContext ??= create();
    return this.#systemContext;
  }
}

/**
 * Returns the host's CA certificates as PEM, without duplicates. `SSL_CERT_FILE` and `SSL_CERT_DIR`
 * replace the default paths.
 */
function systemAuthorities(environment: Environment): readonly string[] {
  const {
    SSL_CERT_FILE: file,
    SSL_CERT_DIR: directoryList,
    NODE_EXTRA_CA_CERTS: extraAuthorities,
  } = environment;
  let certificates: readonly string[] = [];
  for (const path of file ? [file] : caBundlePaths)
    if (certificates.length === 0) certificates = readCertificates(path);
  const files = (directoryList ? directoryList.split(":") : caDirectories).flatMap(listFiles);
  certificates = [...certificates, ...files.flatMap(readCertificates)];
  // If the host has no CA certificates, use those built into Node.
  if (certificates.length === 0 && !file && !directoryList) certificates = rootCertificates;
  return [
    ...new Set([...certificates, ...(extraAuthorities ? readCertificates(extraAuthorities) : [])]),
  ];
}

function listFiles(directory: string): readonly string[] {
  try {
    return readdirSync(directory).map((name) => join(directory, name));
  } catch {
    return [];
  }
}

function readCertificates(path: string): readonly string[] {
  try {
    const pem = /-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g;
    return readFileSync(path, "utf8").match(pem) ?? [];
  } catch {
    // Each distribution has only some of the paths.
    return [];
  }
}

/**
 * Returns an identity check that skips host name verification for certificates issued under `root`.
 */
function identityCheckForRoot(root: string): typeof checkServerIdentity {
  const { raw } = new X509Certificate(root);
  return (host, certificate) => {
    let issuer = (certificate as DetailedPeerCertificate).issuerCertificate;
    while (issuer !== undefined && !issuer.raw.equals(raw)) {
      if (issuer.issuerCertificate === issuer) break;
      issuer = issuer.issuerCertificate;
    }
    return issuer?.raw.equals(raw) ? undefined : checkServerIdentity(host, certificate);
  };
}
