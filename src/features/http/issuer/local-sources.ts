/** Plans the certificates that need no other server: those of the swarm's CA and of secrets. */
import { CoalescedJob } from "../../../lib/coalesced-job.ts";
import { SerialQueue } from "../../../lib/serial-queue.ts";
import { nextTurn } from "../../../lib/time-slices.ts";
import type { Secret } from "../../../model/secret.ts";
import { updateRow } from "../../../store/actions.ts";
import { findSecret, getHttpState, writeHttpState } from "../control/lookup.ts";
import type { HttpHost } from "../model/host.ts";
import { readSecretBundle } from "./adapters/certificate-bundle.ts";
import { createAuthority, signSite } from "./adapters/site-authority.ts";
import { type IssuerContext, localLane, type Plan, planChanges } from "./context.ts";
import { getSigningTime } from "./decisions/renewal.ts";
import { judgeSecret, type SecretContent } from "./decisions/secret.ts";

export class LocalSources {
  readonly #context: IssuerContext;
  readonly #contents = new WeakMap<Secret, SecretContent>();
  /** A signature takes milliseconds of the event loop, so only one is made at a time. */
  readonly #signing = new SerialQueue();
  readonly #authorityCreation = new CoalescedJob(() => this.#createAuthority());

  constructor(context: IssuerContext) {
    this.#context = context;
  }

  planInternal(host: HttpHost): Plan {
    const now = this.#context.clock.now();
    const until = getSigningTime(host, now);
    if (until > now) return planChanges(this.#context, host, { issuance: null }, { until });
    return {
      lane: localLane,
      rank: host.certificate === null ? 0 : 1,
      run: () => this.#sign(host),
    };
  }

  planSecret(host: HttpHost, names: readonly string[]): Plan {
    const { store, clock } = this.#context;
    const secret = findSecret(store.view(), names);
    const content = secret === undefined ? null : this.#read(secret);
    const { changes, until } = judgeSecret(host, names, content, clock.now());
    return planChanges(this.#context, host, changes, { until });
  }

  #read(secret: Secret): SecretContent {
    const content = this.#contents.get(secret) ?? {
      secretName: secret.spec.name,
      bundle: readSecretBundle(secret),
    };
    this.#contents.set(secret, content);
    return content;
  }

  async #createAuthority(): Promise<void> {
    const { store, clock, write } = this.#context;
    if (getHttpState(store.view()).authority !== null) return;
    const authority = await createAuthority(clock.now());
    if (getHttpState(store.view()).authority !== null) return;
    await write([writeHttpState(store.view(), { authority })]);
  }

  async #sign(host: HttpHost): Promise<void> {
    const { store, clock, findClockDoubt, signal, write } = this.#context;
    const { authority } = getHttpState(store.view());
    if (authority === null) return await this.#authorityCreation.run();
    const certificate = await this.#signing.run(async () => {
      await nextTurn();
      signal.throwIfAborted();
      const now = clock.now();
      // The clock may have jumped while this host waited for its turn.
      return findClockDoubt() === null ? await signSite(authority, host.name, now) : null;
    });
    if (certificate === null) return;
    const changes = { certificate, issuance: null, renewalRequestedAt: null };
    await write([updateRow("httpHosts", host, changes)]);
  }
}
