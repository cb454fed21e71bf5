/** Runs the certificate issuer while this node is the leader. It is loaded with the first route. */
import { Transport } from "../io/http-client/transport.ts";
import type { Clock } from "../lib/clock.ts";
import type { Log } from "../lib/log.ts";
import type { Manager } from "../manager/manager.ts";
import type { Proxies } from "../model/proxies.ts";
import { whileLeader } from "./while-leader.ts";

export interface IssuerEnvironment {
  readonly proxies: Proxies;
  readonly clock: Clock;
  readonly log: Log;
}

/** Returns the listener for `swarm.onManager`. */
export function followWithIssuer(
  environment: IssuerEnvironment,
): (manager: Manager | null) => void {
  const start = async (manager: Manager, term: number, signal: AbortSignal) => {
    const { store, raft } = manager;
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
  return whileLeader({
    table: "httpHosts",
    isNeeded: (view) => view.table("httpHosts").size > 0,
    start,
    onError: (error) => environment.log.error({ error }, "starting the certificate issuer failed"),
  });
}
