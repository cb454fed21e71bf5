/** A stack that a deployment made slow an hour ago. Its controllers are real, and its metrics and logs are not. */

import { fakeBackend } from "../../api/testing/fake-backend.ts";
import { aFakeState } from "../../api/testing/fake-state.ts";
import type { HistoryBackend, HistoryQuery } from "../../backend/history.ts";
import type { EventJson } from "../../features/history/model/json.ts";
import { compileLogFilters } from "../../features/http/model/log-filter.ts";
import { ReleaseFixture } from "../../features/stacks/backend/testing/release-fixture.ts";
import { defineStack, noOptions } from "../../features/stacks/backend/testing/stack-fixture.ts";
import { aRoute } from "./applications.ts";
import { type ServedDashboard, serveDashboard } from "./serve.ts";

export interface SlowStack {
  readonly stack: ReleaseFixture;
  readonly dashboard: ServedDashboard;
}

export const toImageId = (version: number): string => `sha256:${String(version).repeat(64)}`;

export function stackFile(version: number, step = "migrate"): string {
  const labels = `{shoal.pre_start: '[{"command":["${step}"]}]'}`;
  return `services:
  web: {image: "app@${toImageId(version)}", deploy: {labels: ${labels}}}
  db: {image: "postgres:17"}`;
}

/** `text` appears in a message, a path, a log line and the output of a build. */
export async function serveSlowStack(text: string): Promise<SlowStack> {
  const stack = new ReleaseFixture();
  const { clock } = stack.cluster;
  const slowAt = Math.floor(Date.now() / 1000) - 3600;
  const events: EventJson[] = [];
  for (const [Revision, Time, message] of [
    [1, slowAt - 14_400, "Open the shop"],
    [2, slowAt, `4f2a9c1 Add the search ${text}`],
  ] as const) {
    clock.jump(Time * 1000 - clock.now());
    const options = { ...noOptions, message, atomic: { wantsBackup: false } };
    await stack.backend.stacks.deploy(defineStack(stackFile(Revision)), options);
    await stack.settle();
    events.push({
      Time,
      Kind: "deployment",
      Stack: "st",
      Service: "",
      Revision,
      Outcome: "deployed",
      Text: `Revision ${Revision}: ${message}`,
    });
  }
  for (const [index, Kind] of (["scaling", "alert", "restart"] as const).entries()) {
    events.push({
      Time: slowAt + 120 + index * 900,
      Kind,
      Stack: "st",
      Service: "st_web",
      Text: `${Kind} of st_web`,
    });
  }
  clock.jump(Date.now() - clock.now());

  const world = Object.assign(aFakeState(), { routes: [aRoute("shop.test", { Stack: "st" })] });
  const fake = fakeBackend(world);
  const loggedAtMs = (slowAt + 30) * 1000;
  const Time = new Date(loggedAtMs).toISOString();
  const build = {
    ID: "1",
    Name: "app",
    StartedAt: Time,
    State: "succeeded",
    ImageID: toImageId(2),
    IsTruncated: false,
    Output: `RUN make ${text}`,
  } as const;
  async function* search({ sinceNs, untilNs, task }: Parameters<typeof fake.logs.search>[0]) {
    const ns = BigInt(loggedAtMs) * 1_000_000n;
    const source = {
      Stack: "st",
      Service: "st_web",
      ServiceID: "s",
      TaskID: "task",
      Slot: 1,
      Node: "n1",
      NodeID: "n1",
    };
    const Text = task === null ? `slow query ${text}` : "migrating";
    if ((sinceNs ?? ns) <= ns && ns <= (untilNs ?? ns))
      yield { ...source, Type: "line", Time, Stream: "stdout", Text } as const;
    yield { Type: "end", Truncated: "" } as const;
  }
  async function* listRequests({ filters = {} }: Parameters<typeof fake.http.logs>[1]) {
    const common = {
      service: "st_web",
      client: "",
      method: "GET",
      host: "shop.test",
      protocol: "",
      bytes: 0,
      task: "",
      state: "--",
    };
    const requests = [
      { ...common, uri: `/search?${text}`, status: 200, ms: 900 },
      { ...common, uri: "/cart", status: 502, ms: 3 },
    ];
    for (const Request of requests.filter(compileLogFilters(filters)))
      yield { Time, Node: "n1", Request };
  }
  const { stacks, services, tasks } = stack.backend;
  const dashboard = await serveDashboard({
    world,
    backend: {
      stacks,
      services,
      tasks,
      history: fakeHistory(slowAt, events, text),
      logs: { ...fake.logs, search: async (query) => search(query) },
      http: { ...fake.http, logs: async (_service, query) => listRequests(query) },
      sourceImages: {
        ...fake.sourceImages,
        listBuilds: async () => ({ Builds: [build], Warnings: [] }),
      },
    },
  });
  return { stack, dashboard };
}

function fakeHistory(slowAt: number, events: readonly EventJson[], text: string): HistoryBackend {
  const toRange = ({ since, until }: HistoryQuery) => ({
    Since: since ?? slowAt,
    Until: until ?? slowAt + 3600,
    Warnings: [],
  });
  const Total = { Requests: 9000, Errors: 180, P50: 20, P95: 900, P99: 1400, CPU: 0.3 };
  const paths = [{ ...Total, Service: "st_web", Path: `/search/${text}`, TotalMs: 1e6 }];
  return {
    async series(query) {
      const { Since, Until } = toRange(query);
      const Step = 60 * Math.ceil((Until - Since) / (query.points || 1) / 60);
      const draw = (before: number, after: number) =>
        Array.from({ length: Math.floor((Until - Since) / Step) }, (_, index) => {
          if (index > 20 && index < 34 && index !== 27) return null;
          return (Since + index * Step < slowAt ? before : after) * (1 + Math.sin(index / 3) / 12);
        });
      const Values = {
        Requests: draw(5 * Step, 5 * Step),
        Errors: draw(0, Step / 20),
        P50: draw(12, 300),
        P95: draw(40, 900),
        P99: draw(80, 1400),
        CPU: draw(0.2, 0.9),
        Throttled: draw(0, 0.4),
        Memory: draw(2e8, 3e8),
        Replicas: draw(2, 4),
        Restarts: draw(0, 0),
      };

      const series = { Name: query.name ?? "st", Stack: "st", Values, Total };
      return { ...toRange(query), Step, Series: Until < slowAt - 30 * 86_400 ? [] : [series] };
    },
    async events(query) {
      const range = toRange(query);
      return {
        ...range,
        Events: events.filter(({ Time }) => Time >= range.Since && Time < range.Until),
      };
    },
    paths: async (query) => ({ ...toRange(query), Slowest: paths, Failing: paths }),
    sizing: async () => [{ Flag: "--limit-cpu", Value: "2", Text: "The CPU limit is too low." }],
  };
}
