/** Runs the certificate issuer while this node is the leader. It is loaded with the first route. */
import { Transport } from "../io/http-client/transport.ts";
import type { Clock } from "../lib/clock.ts";
import type { Log } from "../lib/log.ts";
import type { Manager } from "../manager/manager.ts";
import type { Proxies } from "../model/proxies.ts";

export interface IssuerEnvironment {
  readonly proxies: Proxies;
  readonly clock: Clock;
  readonly log: Log;
}

/** Returns the listener for `swarm.onManager`. */
export function followWithIssuer(
  environment: IssuerEnvironment,
): (manager: Manager | null) => void {
  let stop = (): void => {};
  return (manager) => {
    stop();
    stop = manager === null ? () => {} : runWhileLeader(manager, environment);
  };
}

function runWhileLeader(manager: Manager, environment: IssuerEnvironment): () => void {
  const { store, raft } = manager;
  let running: { readonly term: number; readonly abort: AbortController } | null = null;
  const start = async (term: number, signal: AbortSignal) => {
    const { startIssuer } = await import("../features/http/issuer/issuer.ts");
    const { proxies, clock, log } = environment;
    startIssuer({
      openTransport: () =>
        new Transport({
          ...process.env,
          HTTP_PROXY: proxies.httpProxy,
          HTTPS_PROXY: proxies.httpsProxy,
          NO_PROXY: proxies.noProxy,
        }),
      clock,
      findClockDoubt: () => manager.findClockDoubt(),
      log,
      store,
      signal,
      proposer: { propose: (groups) => raft.propose(groups, term) },
      admits: (group) => raft.admits(group),
    });
  };
  const update = () => {
    const term = raft.isLeader() ? raft.status().term : null;
    if (running?.term === term) return;
    running?.abort.abort();
    running = null;
    if (term === null || store.view().table("httpHosts").size === 0) return;
    running = { term, abort: new AbortController() };
    start(term, running.abort.signal).catch((error: unknown) =>
      environment.log.error({ error }, "starting the certificate issuer failed"),
    );
  };
  const unsubscribe = raft.onLeadership(update);
  const unwatch = store.watch(({ changes }) => {
    if (running === null && changes.some(({ table }) => table === "httpHosts")) update();
  });
  return () => {
    unsubscribe();
    unwatch();
    running?.abort.abort();
  };
}
