/** Makes the certificate of each host match its source. It runs on the leader, for one term. */
import type { Clock } from "../../lib/clock.ts";
import type { Log } from "../../lib/log.ts";
import type { ActionGroup, Change, Proposer, Store } from "../../store/types.ts";
import type { HttpHost } from "../model/host.ts";
import type { IssuerContext, Plan } from "./context.ts";
import { LocalSources, planChanges } from "./local-sources.ts";
import { WorkQueue } from "./work-queue.ts";
import { BatchWriter } from "./writer.ts";

export interface IssuerOptions {
  readonly store: Store;
  /** Its proposals must be bound to the term. */
  readonly proposer: Proposer;
  readonly admits: (group: ActionGroup) => boolean;
  readonly clock: Clock;
  readonly log: Log;
  /** Stops the issuer. */
  readonly signal: AbortSignal;
}

export function startIssuer(options: IssuerOptions): void {
  const { store, clock, log, signal } = options;
  if (signal.aborted) return;
  const writer = new BatchWriter(options.proposer, options.admits);
  const write = (group: ActionGroup) =>
    signal.aborted ? Promise.reject(signal.reason) : writer.write(group);
  const context: IssuerContext = { store, clock, log, signal, write };
  const local = new LocalSources(context);
  const plan = (host: HttpHost | undefined): Plan => {
    if (host === undefined || host.stack === null) return { until: null };
    const { source } = host;
    if (source.kind === "internal") return local.planInternal(host);
    if (source.kind === "secret") return local.planSecret(host, source.names);
    return planChanges(context, host, { issuance: null, renewalRequestedAt: null });
  };
  const queue = new WorkQueue(context, (id) => plan(store.view().table("httpHosts").get(id)));
  const addAll = () => {
    for (const { id } of store.view().table("httpHosts").all()) queue.add(id);
  };
  const unwatch = store.watch(({ changes }) => {
    for (const { table, before, after } of changes) {
      if (table === "httpHosts") queue.add((after ?? before)?.id ?? "");
    }
    if (changes.some(concernsAll)) addAll();
  });
  signal.addEventListener("abort", unwatch);
  addAll();
}

function concernsAll({ table }: Change): boolean {
  return table === "secrets" || table === "http";
}
