/** Rows and clusters for the tests of the first page. */

import { type FakeState, ids } from "../../api/testing/fake-state.ts";
import type { RouteStatus } from "../../features/http/model/status.ts";
import type { RevisionJson } from "../../features/stacks/model/stack-plan.ts";
import { toMeaning } from "../../lib/advice.ts";
import type { ServiceHealth } from "../../model/service-health.ts";
import { aService, aServiceSpec, aStatus, aTask } from "../../model/testing/rows.ts";
import { largeClusterState } from "./serve.ts";

export const healthy: ServiceHealth = {
  state: "healthy",
  summary: "1 of 1 tasks running",
  error: null,
  advice: null,
  meaning: toMeaning([]),
  running: 1,
  wanted: 1,
  recentFailures: 0,
  skippedRuns: 0,
  nextRunAt: null,
};

export function aRevision(fields: Partial<RevisionJson> = {}): RevisionJson {
  return {
    Revision: 7,
    CreatedAt: new Date(Date.now() - 7_300_000).toISOString(),
    User: "alice",
    Message: "4f2a9c1 Add the product search",
    Commit: { ID: "4f2a9c1", Subject: "Add the product search" },
    Outcome: "deployed",
    Details: "",
    Edited: false,
    RollbackTo: null,
    Services: [],
    ...fields,
  };
}

export function aRoute(host: string, fields: Partial<RouteStatus> = {}): RouteStatus {
  return {
    Route: host,
    Host: host,
    URL: `https://${host}`,
    ServiceID: ids.service,
    Service: "web",
    Stack: "",
    Port: 80,
    Redirect: "",
    BuiltIn: "",
    Restrictions: [],
    Tasks: { Ready: 1, Desired: 2 },
    TLS: "internal",
    Certificate: { Issuer: "Test CA", Serial: "0a", NotBefore: "", NotAfter: "2999-01-01" },
    Issuance: null,
    Traffic: { Requests: 600, RequestsPerSecond: 10, ErrorRate: 0.025, P95Ms: 25 },
    State: "serving",
    Problems: [],
    ...fields,
  };
}

/** Each stack has two services and a route. The routes of the previews wait, and `cron` has no stack. */
export function applicationsState(permanent: readonly string[], previewCount: number): FakeState {
  const previews = Array.from({ length: previewCount }, (_, index) => `pr-${index + 1}`);
  const names = [...permanent, ...previews];
  const inStack = (stack: string, name: string) =>
    aService(name, {
      spec: aServiceSpec(name, { labels: { "com.docker.stack.namespace": stack } }),
    });
  const state = largeClusterState(3, 0);
  state.services = [
    aService("cron", { spec: aServiceSpec("cron") }),
    ...names.flatMap((stack) => [inStack(stack, `${stack}_web`), inStack(stack, `${stack}_db`)]),
  ];
  const status = aStatus({ state: "running" });
  state.tasks = state.services.map(({ id }) =>
    aTask(id, { serviceId: id, nodeId: ids.node, desired: "running", status }),
  );
  const end = new Date(Date.now() + 3.5 * 86_400_000).toISOString();
  state.stacks = names.map((Name) => ({
    Name,
    Services: 2,
    ExpiresAt: previews.includes(Name) ? end : null,
  }));
  state.routes = names.map((Stack) =>
    aRoute(`${Stack}.test`, {
      Stack,
      ServiceID: `${Stack}_web`,
      State: previews.includes(Stack) ? "waiting" : "serving",
    }),
  );
  return state;
}
