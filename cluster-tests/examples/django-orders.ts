/** Customers of examples/django, who place orders and remember which ones the site has acknowledged. */
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { text } from "node:stream/consumers";
import { until } from "../lib/command.ts";

const orderIntervalMs = 200;
/** A request can wait for a backup's pause, which lasts at most 30 seconds. */
const requestTimeoutMs = 35_000;
/** Fewer orders are placed while the site is slow, so that a busy host is not overloaded. */
const pendingMax = 10;

export interface FailedOrder {
  readonly sentAt: number;
  readonly endedAt: number;
  readonly reason: string;
}

export class Orders {
  /** Each acknowledged order as `ID|ITEM`, which is how psql prints its row. */
  readonly acknowledged: string[] = [];
  /** The certificate of the swarm's CA. */
  ca = "";

  /** Places one order through a node, without repeating it. Returns the release that took it. */
  async place(address: string): Promise<string> {
    const item = randomUUID();
    const body = `item=${item}`;
    const outgoing = request({
      host: address,
      servername: "shop.test",
      method: "POST",
      path: "/orders",
      headers: { host: "shop.test", "content-type": "application/x-www-form-urlencoded" },
      ca: this.ca,
      agent: false,
      signal: AbortSignal.timeout(requestTimeoutMs),
    });
    const [response] = (await once(outgoing.end(body), "response")) as [IncomingMessage];
    const answer = await text(response);
    if (response.statusCode !== 201) throw new Error(`status ${response.statusCode}`);
    const { id, release } = JSON.parse(answer) as { id: number; release: string };
    this.acknowledged.push(`${id}|${item}`);
    return release;
  }

  /** Places orders through these nodes before, during and after `work`, and returns those that failed. */
  async during(
    addresses: readonly string[],
    work: () => Promise<void>,
  ): Promise<readonly FailedOrder[]> {
    const failures: FailedOrder[] = [];
    const pending = new Set<Promise<unknown>>();
    let turn = 0;
    const timer = setInterval(() => {
      if (pending.size >= pendingMax) return;
      const sentAt = Date.now();
      const order = this.place(addresses[turn++ % addresses.length] ?? "")
        .catch((error) => failures.push({ sentAt, endedAt: Date.now(), reason: String(error) }))
        .finally(() => pending.delete(order));
      pending.add(order);
    }, orderIntervalMs);
    try {
      await this.#waitForOrders();
      await work();
      await this.#waitForOrders();
    } finally {
      clearInterval(timer);
      await Promise.all(pending);
    }
    return failures;
  }

  async #waitForOrders(): Promise<void> {
    const goal = this.acknowledged.length + 5;
    await until("5 acknowledged orders", async () => this.acknowledged.length >= goal || null);
  }
}
