/** Simulated visitors that continuously request a page and count the failures. */
import { Agent, get } from "node:http";

/** The timeout for one request, in milliseconds. It is shorter than a browser's. */
const requestTimeoutMs = 10_000;

export interface Visits {
  readonly asked: number;
  readonly failed: number;
  readonly slowestMs: number;
  /** A description of the first failure, or null if there was none. */
  readonly firstFailure: string | null;
}

/** Requests `http://ADDRESS:PORT/` on a new connection. Rejects if no page is returned. */
export async function page(address: string, port: number): Promise<string> {
  return await new Promise((resolve, reject) => {
    const agent = new Agent({ keepAlive: false });
    const asked = get({ host: address, port, agent, timeout: requestTimeoutMs }, (answer) => {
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
  readonly #port: number;
  #addresses: readonly string[];
  #asked = 0;
  #failed = 0;
  #slowestMs = 0;
  #firstFailure: string | null = null;
  #ended = false;
  readonly #all: Promise<void>[];

  constructor(addresses: readonly string[], port: number, count: number, pauseMs: number) {
    this.#addresses = addresses;
    this.#port = port;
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
        await page(address, this.#port);
      } catch (error) {
        this.#failed++;
        this.#firstFailure ??= `${address} after ${Date.now() - started} ms: ${String(error)}`;
      }
      this.#slowestMs = Math.max(this.#slowestMs, Date.now() - started);
      await new Promise((next) => setTimeout(next, pauseMs));
    }
  }
}
