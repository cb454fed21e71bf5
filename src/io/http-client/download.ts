/**
 * Downloads URLs for `ADD`, build contexts and `docker import`, using the daemon's proxies and CA
 * certificates.
 */
import { unescape as percentDecode } from "node:querystring";
import { pipeline, Readable } from "node:stream";
import { createGunzip } from "node:zlib";
import { errorMessage, failure } from "../../lib/errors.ts";
import { maskCredentials } from "../../lib/url-credentials.ts";
import { downloadIdleTimeoutMs, downloadRedirectsMax } from "./limits.ts";
import type { Environment } from "./proxy.ts";
import { type HttpResponse, Transport } from "./transport.ts";
import { systemTls } from "./trust.ts";

export interface Download {
  readonly body: AsyncIterable<Uint8Array>;
  readonly modified: Date | null;
}

export class Downloader {
  readonly #transport: Transport;
  readonly #environment: Environment;
  #restricted: Downloader | null = null;

  constructor(transport: Transport, environment: Environment) {
    this.#transport = transport;
    this.#environment = environment;
  }

  /** Returns a downloader for users who may not reach what only the host itself can. */
  withoutHostAccess(): Downloader {
    const environment = this.#environment;
    this.#restricted ??= new RestrictedDownloader(new Transport(environment, true), environment);
    return this.#restricted;
  }

  /**
   * Starts a download. Rejects with the code "invalid" on failure. Credentials in the URL are sent
   * with basic authentication and masked in errors.
   */
  async open(address: string, signal: AbortSignal): Promise<Download> {
    const downloadError = (reason: string, cause?: unknown) =>
      failure("invalid", `fetching ${maskCredentials(address)}: ${reason}`, cause);
    if (!/^https?:\/\//i.test(address) || !URL.canParse(address)) {
      throw downloadError("it is not a valid HTTP or HTTPS URL");
    }
    const fail = (error: unknown): never => {
      signal.throwIfAborted();
      throw downloadError(errorMessage(error), error);
    };
    const { origin, pathname, search, username, password } = new URL(address);
    const login = Buffer.from(`${percentDecode(username)}:${percentDecode(password)}`).toString(
      "base64",
    );
    const request = {
      method: "GET",
      url: `${origin}${pathname}${search}`,
      headers: {
        // Some gateways treat every client named docker as a registry client.
        "user-agent": "shoal",
        accept: "*/*",
        ...((username !== "" || password !== "") && { authorization: `Basic ${login}` }),
      },
      waitMs: downloadIdleTimeoutMs,
      redirectsMax: downloadRedirectsMax,
      signal,
    } as const;
    const response = await this.#transport.send(request, systemTls).catch(fail);
    if (response.status >= 300) {
      response.discardBody();
      throw downloadError(`the server responded with status ${response.status}`);
    }
    const modified = Date.parse(response.header("last-modified") ?? "");
    return {
      body: decodeBody(response, fail),
      modified: Number.isNaN(modified) ? null : new Date(modified),
    };
  }

  /** Returns the environment variables that make `git` use the same proxies and CA certificates. */
  gitEnvironment(): Environment {
    const getVariable = (name: string) =>
      this.#environment[name] || this.#environment[name.toLowerCase()] || undefined;
    const noProxy = getVariable("NO_PROXY") ?? "";
    return {
      http_proxy: getVariable("HTTP_PROXY"),
      https_proxy: getVariable("HTTPS_PROXY"),
      no_proxy: noProxy === "*" ? noProxy : `localhost,127.0.0.1,::1,${noProxy}`,
      GIT_SSL_CAINFO: this.#environment["SSL_CERT_FILE"] || undefined,
    };
  }
}

class RestrictedDownloader extends Downloader {
  /** Nothing restricts the addresses to which `git` connects. */
  override gitEnvironment(): never {
    throw failure(
      "forbidden",
      "the node fetches a Git repository on its own network: this requires the role admin or the grant host-network; clone the repository in a RUN step instead",
    );
  }
}

/**
 * Decodes a gzip response. Object stores serve a file with the encoding it was uploaded with,
 * regardless of Accept-Encoding.
 */
async function* decodeBody(
  response: HttpResponse,
  fail: (error: unknown) => never,
): AsyncIterable<Uint8Array> {
  try {
    yield* response.header("content-encoding")?.toLowerCase() === "gzip"
      ? pipeline(Readable.from(response.body), createGunzip(), () => {})
      : response.body;
  } catch (error) {
    fail(error);
  }
}
