/** Makes the certificate of each host match its source. It runs on the leader, for one term. */

import { setMaxListeners } from "node:events";
import type { Clock } from "../../../lib/clock.ts";
import type { Log } from "../../../lib/log.ts";
import { managersHaveLevel } from "../../../manager/common/feature-levels.ts";
import { isProxyTask } from "../../../manager/common/proxy-network.ts";
import type { FindClockDoubt } from "../../../model/clock-doubt.ts";
import { featureLevels } from "../../../model/feature-level.ts";
import type { ActionGroup, Change, Proposer, Store } from "../../../store/types.ts";
import { isServingEntry } from "../control/entry-nodes.ts";
import { followsDirectory } from "../control/hosts.ts";
import { getHttpSettings } from "../control/lookup.ts";
import type { HttpHost } from "../model/host.ts";
import { isWildcard, toWildcard } from "../model/label-parsers.ts";
import type { AcmeSource } from "./acme/acme-source.ts";
import type { AcmeTransport } from "./adapters/acme-connection.ts";
import { type NameProbe, systemProbe } from "./adapters/name-probe.ts";
import { ClockHold } from "./clock-hold.ts";
import { type IssuerContext, type Plan, planChanges } from "./context.ts";
import { getTarget, needsCleanup } from "./decisions/acme.ts";
import { decideHold } from "./decisions/kept-certificate.ts";
import { decideRevocation } from "./decisions/revocation.ts";
import { decideWildcard } from "./decisions/wildcard.ts";
import { LocalSources } from "./local-sources.ts";
import { WorkQueue } from "./work-queue.ts";
import { BatchWriter } from "./writer.ts";

export interface IssuerOptions {
  readonly store: Store;
  /** Its proposals must be bound to the term. */
  readonly proposer: Proposer;
  readonly admits: (group: ActionGroup) => boolean;
  readonly openTransport: () => AcmeTransport;
  readonly probe?: NameProbe;
  readonly clock: Clock;
  readonly findClockDoubt: FindClockDoubt;
  readonly log: Log;
  /** Stops the issuer. */
  readonly signal: AbortSignal;
}

export function startIssuer(options: IssuerOptions): void {
  if (!options.signal.aborted) new Issuer(options).start();
}

class Issuer {
  readonly #options: IssuerOptions;
  readonly #context: IssuerContext;
  readonly #queue: WorkQueue;
  readonly #local: LocalSources;
  readonly #clockHold: ClockHold;
  /** It is loaded for the first host that needs it. */
  #acme: AcmeSource | null = null;
  /** The IDs of the hosts that name a secret or a job. */
  readonly #users = { secrets: new Set<string>(), services: new Set<string>() };
  /** The IDs of the hosts whose revocations may wait for the copies of a wildcard's certificate. */
  readonly #revoking = new Set<string>();
  #hasServingEntry = false;
  #sharesWildcards = false;

  constructor(options: IssuerOptions) {
    const { store, clock, findClockDoubt, log, signal } = options;
    // Each request and each wait for a job listens to it.
    setMaxListeners(0, signal);
    const writer = new BatchWriter(options.proposer, options.admits);
    const write = (group: ActionGroup) =>
      signal.aborted ? Promise.reject(signal.reason) : writer.write(group);
    this.#options = options;
    this.#context = { store, clock, findClockDoubt, log, signal, write };
    this.#queue = new WorkQueue(this.#context, (id) => this.#plan(id));
    this.#local = new LocalSources(this.#context);
    this.#clockHold = new ClockHold(this.#context, () => this.#addAll());
  }

  start(): void {
    const { store, signal } = this.#context;
    const unwatch = store.watch(({ changes }) => this.#observe(changes));
    signal.addEventListener("abort", unwatch);
    this.#updateNodes();
    this.#addAll();
  }

  #observe(changes: readonly Change[]): void {
    const touched = new Set<"secrets" | "services" | "nodes" | "http">();
    for (const change of changes) {
      const { table, before, after } = change;
      if (table === "httpHosts") this.#queue.add((after ?? before)?.id ?? "");
      else if (table === "secrets" || table === "nodes" || table === "http") touched.add(table);
      else if (table === "services" && before?.specVersion !== after?.specVersion)
        touched.add(table);
      else if (table === "tasks" && isProxyTask(after ?? before ?? {})) touched.add("nodes");
    }
    const haveNodesChanged = touched.has("nodes") && this.#updateNodes();
    if (haveNodesChanged || touched.has("http")) this.#addAll();
    else this.#followWildcards(changes);
    for (const table of ["secrets", "services"] as const) {
      if (touched.has(table)) for (const id of this.#users[table]) this.#queue.add(id);
    }
  }

  #followWildcards(changes: readonly Change[]): void {
    const wildcards = new Set<string>();
    let hasCopyChanged = false;
    for (const { table, before, after } of changes) {
      if (table !== "httpHosts") continue;
      const name = (after ?? before)?.name ?? "";
      if (isWildcard(name)) wildcards.add(name);
      hasCopyChanged ||= before?.certificate?.wildcard !== undefined;
    }
    if (hasCopyChanged || wildcards.size > 0) for (const id of this.#revoking) this.#queue.add(id);
    if (wildcards.size === 0) return;
    for (const { id, name } of this.#context.store.view().table("httpHosts").all()) {
      if (wildcards.has(toWildcard(name))) this.#queue.add(id);
    }
  }

  /** Returns true if something that the plans depend on has changed. */
  #updateNodes(): boolean {
    const view = this.#context.store.view();
    const [hadEntry, wasSharing] = [this.#hasServingEntry, this.#sharesWildcards];
    this.#sharesWildcards = managersHaveLevel(view, featureLevels.frontDoor);
    this.#hasServingEntry = [...view.table("nodes").all()].some((one) => isServingEntry(view, one));
    return this.#hasServingEntry !== hadEntry || this.#sharesWildcards !== wasSharing;
  }

  #addAll(): void {
    for (const { id } of this.#context.store.view().table("httpHosts").all()) this.#queue.add(id);
  }

  #plan(id: string): Plan {
    const host = this.#context.store.view().table("httpHosts").get(id);
    this.#revoking.delete(id);
    if (host?.revocations?.some((one) => one.isWildcard && one.credentials !== null))
      this.#revoking.add(id);
    this.#users.secrets.delete(id);
    this.#users.services.delete(id);
    if (host?.source.kind === "secret") this.#users.secrets.add(id);
    // The label `shoal.http.tls=internal` ends a hold, or the use of a wildcard, without changing the row.
    const isBorrowed =
      host?.certificate?.origin.kind === "acme" || host?.certificate?.wildcard !== undefined;
    const mayBeHeld = host?.source.kind === "internal" && isBorrowed;
    if (host?.source.kind === "acme-dns" || mayBeHeld) this.#users.services.add(id);
    if (host !== undefined) return this.#planRevocation(host);
    this.#acme?.forget(id);
    return { until: null };
  }

  /** Plans a revocation that is due, and otherwise the host's certificate. */
  #planRevocation(host: HttpHost): Plan {
    const { store, clock } = this.#context;
    const step = decideRevocation(store.view(), host, clock.now());
    if (step.kind === "discard") return planChanges(this.#context, host, { certificate: null });
    if (step.kind === "revoke") {
      return this.#acme?.planRevocation(host, step.revocation) ?? this.#planLoading();
    }
    const plan = this.#planHost(host);
    const isEarlier = step.until !== null && step.until < (plan.until ?? Number.POSITIVE_INFINITY);
    return isEarlier ? { ...plan, until: step.until } : plan;
  }

  #planHost(host: HttpHost): Plan {
    const view = this.#context.store.view();
    const { source, issuance } = host;
    if (issuance?.record !== undefined && needsCleanup(view, host)) {
      return this.#acme?.planCleanup(host, issuance.record) ?? this.#planLoading();
    }
    const now = this.#context.clock.now();
    const hold = followsDirectory(view, host)
      ? (decideWildcard(view, host, now) ??
        decideHold(host, getHttpSettings(view).acme.directory, now))
      : null;
    if (hold !== null && issuance?.record === undefined) {
      const plan = planChanges(this.#context, host, hold.changes, { until: hold.until });
      return this.#clockHold.apply(host, plan);
    }
    const target = getTarget(view, host);
    if (target !== null) {
      const plan = this.#acme?.plan(host, target, this.#hasServingEntry);
      return plan === undefined ? this.#planLoading() : this.#clockHold.apply(host, plan);
    }
    if (host.stack === null) return { until: null };
    if (source.kind === "internal")
      return this.#clockHold.apply(host, this.#local.planInternal(host));
    if (source.kind === "secret") {
      return this.#clockHold.apply(host, this.#local.planSecret(host, source.names));
    }
    return planChanges(this.#context, host, { issuance: null, renewalRequestedAt: null });
  }

  #planLoading(): Plan {
    const run = async () => {
      const { AcmeSource } = await import("./acme/acme-source.ts");
      if (this.#acme !== null) return;
      const { openTransport, probe = systemProbe } = this.#options;
      this.#acme = new AcmeSource(this.#context, openTransport, probe);
      this.#addAll();
    };
    return { lane: { name: "loading", size: 1 }, rank: 0, run };
  }
}
