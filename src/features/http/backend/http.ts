/** The backend operations for HTTP routes. They apply the rights of the store's user themselves. */

import { X509Certificate } from "node:crypto";
import type { HttpBackend } from "../../../backend/http.ts";
import { getFromLeader } from "../../../daemon/common/leader-request.ts";
import type { StoreAccess } from "../../../daemon/common/store-access.ts";
import { readLogs } from "../../../io/cluster/client.ts";
import { after, type Clock } from "../../../lib/clock.ts";
import { failure } from "../../../lib/errors.ts";
import { runInSlices } from "../../../lib/time-slices.ts";
import { dialNode } from "../../../membership/advertised-addresses.ts";
import type { SwarmNode } from "../../../membership/swarm-node.ts";
import type { View } from "../../../store/types.ts";
import { getStack } from "../../access/model/user.ts";
import { getHttpSettings, getHttpState } from "../control/lookup.ts";
import { renewalsPerChangeMax, requestRenewals, selectRenewals } from "../control/renewal.ts";
import {
  describeRevocations,
  listRevocationWarnings,
  requestRevocations,
  selectRevocations,
} from "../control/revocation.ts";
import { describeSettings, splitCertificates, updateHttpSettings } from "../control/settings.ts";
import { describeEntryNodes, describeRoutes } from "../control/status.ts";
import { HttpTraffic } from "../control/traffic-reports.ts";
import { httpApiPath, type RenewalRequest, type RouteList } from "../model/status.ts";
import type { RecentTraffic } from "../model/traffic.ts";
import { MergedAccessLogs, type NodeLogReader } from "./access-logs.ts";
import { selectLogs } from "./log-selection.ts";

/** The lists wait this long for the leader, because they are needed most during an outage. */
const leaderWaitMs = 2_000;
const staleWarning = "This manager cannot reach a leader, so the list may be outdated.";

export interface HttpBackendOptions {
  readonly swarm: Pick<SwarmNode, "manager" | "identity" | "state">;
  readonly store: StoreAccess;
  readonly clock: Clock;
  /** Replaces the connections to the nodes. */
  readonly readAccessLog?: NodeLogReader;
}

export function createHttpBackend(options: HttpBackendOptions): HttpBackend {
  const { swarm, store, clock } = options;
  const readAll = async () => (await store.linearizedState()).view;
  const readLatest = async () => {
    await waitBriefly(clock, store.linearizedState());
    return swarm.manager().store.view();
  };
  const readNodeLog: NodeLogReader = (node, query, signal) =>
    readLogs(dialNode(swarm.state(), node), swarm.identity(), query, signal);
  return {
    settings: async () => describeSettings(getHttpSettings(await readLatest())),
    async updateSettings(change, isDryRun) {
      if (change.ACMECACert) checkCertificates(change.ACMECACert);
      const decide = (view: View) => updateHttpSettings(view, change);
      return (isDryRun ? decide(await readAll()) : await store.change("default", decide)).warnings;
    },
    authority: async () => getHttpState(await readLatest()).authority?.certificatePem ?? "",
    routes: () => listRoutes(options),
    async nodes() {
      const state = await waitBriefly(clock, store.linearizedState());
      const Nodes = describeEntryNodes(swarm.manager().store.view());
      return { Nodes, Warnings: state === null ? [staleWarning] : [] };
    },
    async traffic() {
      const traffic = swarm.manager().dispatcher()?.getPart(HttpTraffic).recent();
      if (traffic !== undefined) return traffic;
      throw failure("unavailable", "only the leader has the traffic of the HTTP routes");
    },
    async logs(reference, query, signal, audit) {
      const view = await readLatest();
      const selection = selectLogs(
        view,
        store.restrictedUser,
        reference,
        query.isProxy,
        query.stack,
      );
      if (!query.isProxy) audit?.noteStacks(listRoutedStacks(view, selection.scope.services));
      if (query.stack !== undefined) audit?.noteStacks([query.stack]);
      const merged = new MergedAccessLogs(
        { store: swarm.manager().store, read: options.readAccessLog ?? readNodeLog, clock },
        { ...query, ...selection.scope },
      );
      return (async function* () {
        for await (const record of merged.records(signal)) {
          const visible = selection.present(record);
          if (visible !== null) yield visible;
        }
      })();
    },
    async renew(hosts, revokes) {
      const select = revokes ? selectRevocations : selectRenewals;
      const names = select(await readAll(), hosts, store.restrictedUser, clock.now());
      const selected = new Set(names);
      const requests: RenewalRequest[] = [];
      for (let start = 0; start < names.length; start += renewalsPerChangeMax) {
        const batch = names.slice(start, start + renewalsPerChangeMax);
        const decide = (view: View) =>
          revokes
            ? requestRevocations(view, batch, selected, clock.now())
            : requestRenewals(view, batch, clock.now());
        requests.push(...(await store.change(batch[0] ?? "", decide)).requests);
      }
      return requests;
    },
  };
}

async function listRoutes({ swarm, store, clock }: HttpBackendOptions): Promise<RouteList> {
  const manager = swarm.manager();
  const [state, traffic] = await Promise.all([
    waitBriefly(clock, store.linearizedState()),
    manager.dispatcher()?.getPart(HttpTraffic).recent() ??
      waitBriefly(clock, getFromLeader<RecentTraffic>(swarm, `${httpApiPath}/traffic`)),
  ]);
  const user = store.restrictedUser;
  const { view, release } = manager.store.pin();
  try {
    const routes = await runInSlices(describeRoutes(view, { now: clock.now(), traffic, user }));
    const warning = state === null ? staleWarning : "The leader did not report the traffic.";
    const isIncomplete = state === null || (traffic === null && routes.length > 0);
    const Revocations = describeRevocations(view, user, clock.now());
    return {
      Routes: routes,
      Revocations,
      Warnings: [...(isIncomplete ? [warning] : []), ...listRevocationWarnings(Revocations)],
    };
  } finally {
    release();
  }
}

/** Returns null if the operation fails or takes too long. The caller reports what is missing. */
function waitBriefly<T>(clock: Clock, operation: Promise<T>): Promise<T | null> {
  return new Promise((resolve) => {
    const cancel = clock.wakeAt(after(clock.now(), leaderWaitMs), () => resolve(null));
    void operation.then(resolve, () => resolve(null)).finally(cancel);
  });
}

function checkCertificates(text: string): void {
  for (const [index, pem] of splitCertificates(text).entries()) {
    try {
      new X509Certificate(pem);
    } catch (error) {
      const reason = `certificate ${index + 1} of the ACME server's CA file is damaged`;
      throw failure("invalid", `updating the HTTP settings: ${reason}`, error);
    }
  }
}

/** Returns the stacks of the services with routes, or of those among `names`. */
function listRoutedStacks(view: View, names: readonly string[] | null): string[] {
  const selected = names && new Set(names);
  return [...view.table("services").by("routed", "yes")]
    .filter(({ spec }) => selected?.has(spec.name) ?? true)
    .flatMap(({ spec }) => getStack(spec.labels) ?? []);
}
