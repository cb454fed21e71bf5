/** An issuer on a real store. Its leader can crash at any write or request, and its clock can skip. */

import { onTestFinished, vi } from "vitest";
import {
  type HttpRequest,
  type HttpResponse,
  Transport,
} from "../../../../io/http-client/transport.ts";
import { after, type Clock, type ClockDoubt, type InstantMs } from "../../../../lib/clock.ts";
import { silentLog } from "../../../../lib/log.ts";
import { createTestProposer, type TestProposer } from "../../../../manager/testing/proposer.ts";
import * as rows from "../../../../manager/testing/rows.ts";
import { proxyContainerId } from "../../../../model/http-routes.ts";
import type { Task } from "../../../../model/task.ts";
import { insertRow, updateRow } from "../../../../store/actions.ts";
import { createStore } from "../../../../store/store.ts";
import type { Store } from "../../../../store/types.ts";
import { controlFeatures } from "../../../control-features.ts";
import { findHost, getHttpSettings, writeHttpState } from "../../control/lookup.ts";
import type { Certificate, CertificateSource, HttpHost, Issuance } from "../../model/host.ts";
import type { AcmeSettings } from "../../model/settings.ts";
import type { NameProbe } from "../adapters/name-probe.ts";
import { startIssuer } from "../issuer.ts";

/** A clock that runs by itself. `skip` lets time pass, and `jumpedMs` sets only the wall clock. */
export class SkippingClock implements Clock {
  jumpedMs = 0;
  #skippedMs = 0;
  readonly #timers = new Set<() => void>();
  readonly monotonic: Clock = {
    now: () => (Date.now() + this.#skippedMs) as InstantMs,
    wakeAt: (at, callback) => {
      let timer: NodeJS.Timeout | undefined;
      const cancel = () => {
        clearTimeout(timer);
        this.#timers.delete(arm);
      };
      const arm = () => {
        clearTimeout(timer);
        const delayMs = Math.max(0, at - this.monotonic.now());
        timer = setTimeout(() => [cancel(), callback()], delayMs);
      };
      this.#timers.add(arm);
      arm();
      return cancel;
    },
  };

  now(): InstantMs {
    return after(this.monotonic.now(), this.jumpedMs);
  }

  wakeAt(at: InstantMs, callback: () => void): () => void {
    return this.monotonic.wakeAt(after(at, -this.jumpedMs), callback);
  }

  skip(durationMs: number): void {
    this.#skippedMs += durationMs;
    for (const arm of this.#timers) arm();
  }
}

export type Interceptor = (
  request: HttpRequest,
  send: () => Promise<HttpResponse>,
) => Promise<HttpResponse>;

export class IssuerFixture {
  readonly store: Store = createStore(controlFeatures);
  readonly clock: SkippingClock = new SkippingClock();
  readonly proposer: TestProposer = createTestProposer(this.store, this.clock);
  /** The requests that were sent, apart from those for nonces. */
  readonly requests: HttpRequest[] = [];
  orderCount = 0;
  clockDoubt: ClockDoubt | null = null;
  /** The points before and after each write and request that have been passed. */
  pointCount = 0;
  /** The leader crashes at this point, and another one starts. */
  crashPoint = -1;
  intercept: Interceptor = (_, send) => send();
  probe: NameProbe = { resolve: async () => ["127.0.0.1"], fetchToken: async () => "answered" };
  #leader = new AbortController();

  constructor() {
    onTestFinished(() => this.stop());
  }

  stop(): void {
    this.#leader.abort();
  }

  /** Starts a new leader. */
  start(): this {
    this.stop();
    this.#leader = new AbortController();
    const { signal } = this.#leader;
    const passPoint = () => {
      if (!signal.aborted && this.pointCount++ === this.crashPoint) this.start();
      signal.throwIfAborted();
    };
    const guard = async <T>(work: () => Promise<T>) => {
      passPoint();
      const result = await work();
      passPoint();
      return result;
    };
    const openTransport = () => {
      const transport = new Transport({});
      const send: Transport["send"] = async (request, tls) => {
        const sendOn = async () => refuseReuse(request, await transport.send(request, tls));
        const response = await this.intercept(request, sendOn);
        if (request.method !== "HEAD") this.requests.push(request);
        if (response.status === 201 && request.url.endsWith("/order-plz")) this.orderCount++;
        return response;
      };
      const guarded: Transport["send"] = (...args) => guard(() => send(...args));
      return { send: guarded, close: () => transport.close() };
    };
    startIssuer({
      store: this.store,
      proposer: { propose: (groups) => guard(() => this.proposer.propose(groups)) },
      admits: () => true,
      openTransport,
      probe: {
        resolve: (name) => this.probe.resolve(name),
        fetchToken: (...args) => this.probe.fetchToken(...args),
      },
      clock: this.clock,
      findClockDoubt: () => this.clockDoubt,
      log: silentLog,
      signal,
    });
    return this;
  }

  setAcme(changes: Partial<AcmeSettings>): void {
    const view = this.store.view();
    const settings = getHttpSettings(view);
    const acme = { ...settings.acme, ...changes };
    this.proposer.commit([writeHttpState(view, { settings: { ...settings, acme } })]);
  }

  addEntryNode(): void {
    const httpProxy = { isServing: true, problem: null };
    const description = rows.testDescription({ httpProxy, dataPathAddress: "127.0.0.1" });
    const attached = { id: proxyContainerId } as NonNullable<Task["attached"]>;
    const service = rows.testService("", rows.testServiceSpec());
    this.proposer.commit([
      insertRow("nodes", rows.testNode("entry", { description, address: "127.0.0.1" })),
      insertRow("tasks", rows.testTask("proxy", service, { nodeId: "entry", attached })),
    ]);
  }

  addHost(name: string, source: CertificateSource, stack = ""): void {
    const empty = { certificate: null, issuance: null, renewalRequestedAt: null };
    this.proposer.commit([insertRow("httpHosts", { id: name, name, stack, source, ...empty })]);
  }

  host(name: string): HttpHost {
    const host = findHost(this.store.view(), name);
    if (host === undefined) throw new Error(`there is no host ${name}`);
    return host;
  }

  update(name: string, changes: Partial<HttpHost>): void {
    this.proposer.commit([updateRow("httpHosts", this.host(name), changes)]);
  }

  /** Waits until `find` returns something for the host. */
  until<T>(name: string, find: (host: HttpHost) => T | null | undefined | false): Promise<T> {
    const look = () => {
      const found = find(this.host(name));
      if (found) return found;
      throw new Error(`${name} has the issuance ${JSON.stringify(this.host(name).issuance)}`);
    };
    return vi.waitFor(look, { timeout: 40_000, interval: 5 });
  }

  /** Waits for a certificate other than `previous`. */
  certificate(name: string, previous?: Certificate): Promise<Certificate> {
    return this.until(name, ({ certificate: one }) => one?.serial !== previous?.serial && one);
  }

  reason(name: string, pattern: RegExp): Promise<Issuance> {
    return this.until(name, ({ issuance }) => pattern.test(issuance?.reason ?? "") && issuance);
  }

  failure(name: string, count: number): Promise<Issuance> {
    return this.until(name, ({ issuance }) => issuance?.failureCount === count && issuance);
  }
}

/**
 * Pebble reuses one valid authorization in a hundred, even if it is told to reuse none. Such an order
 * needs no challenge, so this makes the client send it again.
 */
async function refuseReuse({ url }: HttpRequest, response: HttpResponse): Promise<HttpResponse> {
  if (response.status !== 201 || !url.endsWith("/order-plz")) return response;
  const order = JSON.parse(await readBody(response));
  return order.status === "ready"
    ? respond(400, { type: "urn:ietf:params:acme:error:badNonce" })
    : { ...response, body: respond(201, order).body };
}

export function respond(
  status: number,
  body: unknown,
  headers: Record<string, string> = {},
): HttpResponse {
  return {
    origin: "",
    status,
    header: (name) => headers[name] ?? null,
    headers: (name) => [headers[name] ?? []].flat(),
    body: (async function* () {
      yield Buffer.from(JSON.stringify(body));
    })(),
    discardBody: () => {},
  };
}

export async function readBody({ body }: HttpResponse): Promise<string> {
  const chunks: Uint8Array[] = [];
  for await (const chunk of body) chunks.push(chunk);
  return Buffer.concat(chunks).toString();
}
