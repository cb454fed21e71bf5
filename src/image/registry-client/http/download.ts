/** Downloads the URLs of `ADD`, build contexts and `docker import` with the daemon's proxies and authorities. */
import { unescape as percentDecode } from "node:querystring";
import { pipeline, Readable } from "node:stream";
import { createGunzip } from "node:zlib";
import { failure, messageOf } from "../../../lib/errors.ts";
import { maskCredentials } from "../../../lib/url-credentials.ts";
import { downloadRedirectsMax, downloadSilenceMs } from "../limits.ts";
import type { Environment } from "./proxy.ts";
import type { Answer, Transport } from "./transport.ts";
import { systemTls } from "./trust.ts";

export interface Download {
  readonly body: AsyncIterable<Uint8Array>;
  readonly modified: Date | null;
}

export class Downloader {
  readonly #transport: Transport;
  readonly #environment: Environment;

  constructor(transport: Transport, environment: Environment) {
    this.#transport = transport;
    this.#environment = environment;
  }

  /** Rejects with the code "invalid". Credentials in the URL are sent with basic authentication and masked in errors. */
  async open(address: string, signal: AbortSignal): Promise<Download> {
    const failed = (reason: string, cause?: unknown) =>
      failure("invalid", `fetching ${maskCredentials(address)}: ${reason}`, cause);
    if (!/^https?:\/\//i.test(address) || !URL.canParse(address)) {
      throw failed("it is not a valid HTTP or HTTPS URL");
    }
    const fail = (error: unknown): never => {
      signal.throwIfAborted();
      throw failed(messageOf(error), error);
    };
    const { origin, pathname, search, username, password } = new URL(address);
    const login = Buffer.from(`${percentDecode(username)}:${percentDecode(password)}`).toString(
      "base64",
    );
    const question = {
      method: "GET",
      url: `${origin}${pathname}${search}`,
      headers: {
        // Some gateways treat every client named docker as a registry client.
        "user-agent": "shoal",
        accept: "*/*",
        ...((username !== "" || password !== "") && { authorization: `Basic ${login}` }),
      },
      waitMs: downloadSilenceMs,
      redirectsMax: downloadRedirectsMax,
      signal,
    } as const;
    const answer = await this.#transport.send(question, systemTls).catch(fail);
    if (answer.status >= 300) {
      answer.drop();
      throw failed(`the server answered with status ${answer.status}`);
    }
    const modified = Date.parse(answer.header("last-modified") ?? "");
    return {
      body: decoded(answer, fail),
      modified: Number.isNaN(modified) ? null : new Date(modified),
    };
  }

  /** Returns the variables that make git use the same proxies and authorities. */
  gitEnvironment(): Environment {
    const either = (name: string) =>
      this.#environment[name] || this.#environment[name.toLowerCase()] || undefined;
    const direct = either("NO_PROXY") ?? "";
    return {
      http_proxy: either("HTTP_PROXY"),
      https_proxy: either("HTTPS_PROXY"),
      no_proxy: direct === "*" ? direct : `localhost,127.0.0.1,::1,${direct}`,
      GIT_SSL_CAINFO: this.#environment["SSL_CERT_FILE"] || undefined,
    };
  }
}

/** Object stores send files that were uploaded with a gzip encoding that way, whatever the client accepts. */
async function* decoded(
  answer: Answer,
  fail: (error: unknown) => never,
): AsyncIterable<Uint8Array> {
  try {
    yield* answer.header("content-encoding")?.toLowerCase() === "gzip"
      ? pipeline(Readable.from(answer.body), createGunzip(), () => {})
      : answer.body;
  } catch (error) {
    fail(error);
  }
}
