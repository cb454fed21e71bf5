/** Simulated visitors that continuously request a page and count the failures. */
import { get as getPlain } from "node:http";
import { get as getSecure } from "node:https";

/** The timeout for one request, in milliseconds. It is shorter than a browser's. */
const requestTimeoutMs = 10_000;

export interface Visits {
  readonly asked: number;
  readonly failed: number;
  readonly slowestMs: number;
  /** A description of the first failure, or null if there was none. */
  readonly firstFailure: string | null;
}

/** A published port, or the name of an HTTPS route with the certificate that verifies it. */
export type PageSource = number | { readonly name: string; readonly ca: string };

/** Requests the path `/` from a node, on a new connection. Rejects if no page is returned. */
export async function page(address: string, source: PageSource): Promise<string> {
  return await new Promise((resolve, reject) => {
    const [get, target] =
      typeof source === "number"
        ? [getPlain, { port: source }]
        : [getSecure, { servername: source.name, headers: { host: source.name }, ca: source.ca }];
    const options = { ...target, host: address, agent: false, timeout: requestTimeoutMs };
    const asked = get(options, (answer) => {
      let text = "";
      answer.setEncoding("utf8");
      answer.on("data", (chunk: string) => {
        text += chunk;
      });
      answer.once("error", reject);
      answer.once("end", () =>
        answer.statusCode === 200
          ? resolve(text.trim())
          : reject(new Error(`status ${answer.statusCode}`)),
      );
    });
    asked.once("timeout", () =>
      asked.destroy(new Error(`no answer within ${requestTimeoutMs} ms`)),
    );
    asked.once("error", reject);
  });
}

/** Requests the given addresses in rotation, starting immediately. */
export class Visitors {
  readonly #source: PageSource;
  #addresses: readonly string[];
  #asked = 0;
  #failed = 0;
  #slowestMs = 0;
  #firstFailure: string | null = null;
  #ended = false;
  readonly #all: Promise<void>[];

  constructor(addresses: readonly string[], source: PageSource, count: number, pauseMs: number) {
    this.#addresses = addresses;
    this.#source = source;
    this.#all = Array.from({ length: count }, (_, index) => this.#visit(index, pauseMs));
  }

  /** Changes the target addresses, so that machines known to be off can be excluded. */
  visit(addresses: readonly string[]): void {
    this.#addresses = addresses;
  }

  /** Stops the visitors and returns their results. */
  async leave(): Promise<Visits> {
    this.#ended = true;
    await Promise.all(this.#all);
    return {
      asked: this.#asked,
      failed: this.#failed,
      slowestMs: this.#slowestMs,
      firstFailure: this.#firstFailure,
    };
  }

  async #visit(first: number, pauseMs: number): Promise<void> {
    for (let turn = first; !this.#ended; turn++) {
      const address = this.#addresses[turn % this.#addresses.length] ?? "";
      const started = Date.now();
      try {
        this.#asked++;
        await page(address, this.#source);
      } catch (error) {
        this.#failed++;
        this.#firstFailure ??= `${address} after ${Date.now() - started} ms: ${String(error)}`;
      }
      this.#slowestMs = Math.max(this.#slowestMs, Date.now() - started);
      await new Promise((next) => setTimeout(next, pauseMs));
    }
  }
}
