/** A certificate authority for the HTTPS servers of login tests, and a client that trusts it. */
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import type { RequestListener } from "node:http";
import { createServer } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Agent, fetch as fetchWithAgent } from "undici";
import { findFreePort } from "../../../io/testing/free-port.ts";
import { openssl } from "../../http/issuer/testing/openssl.ts";

const requestMsMax = 30_000;
const newCertificate = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout -";

export interface ServerCertificate {
  readonly caPem: string;
  readonly key: string;
  readonly cert: string;
}

/** Creates a CA, and a certificate from it for this IP address. */
export function createServerCertificate(address: string): ServerCertificate {
  const folder = mkdtempSync(join(tmpdir(), "shoal-test-ca-"));
  try {
    const ca = openssl(`${newCertificate} -subj /CN=login-test-ca`);
    writeFileSync(join(folder, "ca.pem"), ca);
    const extensions = `-addext subjectAltName=IP:${address} -addext basicConstraints=CA:FALSE`;
    const pem = openssl(`${newCertificate} -subj /CN=${address} ${extensions} -CA ca.pem`, folder);
    const start = "-----BEGIN CERTIFICATE";
    return {
      caPem: ca.slice(ca.indexOf(start)),
      key: pem.slice(0, pem.indexOf(start)),
      cert: pem.slice(pem.indexOf(start)),
    };
  } finally {
    rmSync(folder, { recursive: true });
  }
}

export interface HttpsServer {
  readonly url: string;
  readonly caPem: string;
  /** Closes the port and all connections. It can be called again. */
  stop(): Promise<void>;
}

export async function serveHttps(address: string, listener: RequestListener): Promise<HttpsServer> {
  const { caPem, key, cert } = createServerCertificate(address);
  const port = await findFreePort(address);
  const server = createServer({ key, cert }, listener);
  await once(server.listen(port, address), "listening");
  const stop = async () => {
    if (!server.listening) return;
    const closed = once(server.close(), "close");
    server.closeAllConnections();
    await closed;
  };
  return { url: `https://${address}:${port}`, caPem, stop };
}

export type Fetch = (url: string | URL, options?: object) => Promise<Response>;

/** Returns a `fetch` that trusts only these CAs, follows no redirect and keeps no connection. */
export function createFetch(...caPems: readonly string[]): Fetch {
  const dispatcher = new Agent({ connect: { ca: [...caPems] }, pipelining: 0 });
  return async (url, options) => {
    const signal = AbortSignal.timeout(requestMsMax);
    const response = await fetchWithAgent(url, {
      signal,
      ...options,
      redirect: "manual",
      dispatcher,
    });
    return response as unknown as Response;
  };
}

/** Returns a `fetch` that stores the cookies of one site by name, and sends them with each request. */
export function withCookieJar(fetch: Fetch): Fetch {
  const jar = new Map<string, string>();
  return async (url, options: { readonly headers?: object } = {}) => {
    const cookie = [...jar].map((pair) => pair.join("=")).join("; ");
    const response = await fetch(url, { ...options, headers: { ...options.headers, cookie } });
    for (const line of response.headers.getSetCookie()) {
      const [, name = "", value = ""] = /^([^=]+)=([^;]*)/.exec(line) ?? [];
      if (value === "") jar.delete(name);
      else jar.set(name, value);
    }
    return response;
  };
}
