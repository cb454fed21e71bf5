// The judges of routes accept good outcomes, and break their promises for bad ones.
import { expect, test } from "vitest";
import type { Page } from "../site.ts";
import { type Service, SwarmState } from "../state.ts";
import { findUnabortedCanary, findWrongShare } from "../verbs/routes.ts";
import { comparePages } from "./entry-nodes.ts";
import { RequestJudge } from "./requests.ts";
import { type Address, addresses, findRoutes } from "./routes.ts";

const [home, api, app, www] = addresses as [Address, Address, Address, Address];
const toTask = (release: number) => ({
  ContainerSpec: { Image: "server", Env: [`RELEASE=${release}`] },
});

function aService(Name: string, route: string, order = "start-first", labels = {}): Service {
  const Labels = { "com.docker.stack.namespace": "shop", "shoal.http": `${route}:80`, ...labels };
  const Mode = { Replicated: { Replicas: 2 } };
  return {
    ID: Name,
    Spec: { Name, Labels, Mode, TaskTemplate: toTask(2), UpdateConfig: { Order: order } },
  };
}
const aState = (...services: Service[]) =>
  new SwarmState({ services, tasks: [], nodes: [], volumes: [] });
const web = aService("shop_web", "shop.test");

test("the longest prefix serves an address, and a redirect keeps the path", () => {
  const redirect = { "shoal.http.redirect": "www.shop.test" };
  const specs = [web.Spec, aService("shop_api", "shop.test/api", "", redirect).Spec];
  expect(
    [home, api, app, www].map((address) => findRoutes(specs, address).map(({ answer }) => answer)),
  ).toEqual([["200 shop_web "], ["200 shop_api "], [], ["308 https://shop.test/name"]]);
});

/** Covers `before`, sends one request, and returns the promise that is broken in `after`. */
function judge(
  answer: string,
  after: SwarmState,
  before = after,
  meanwhile = (_: RequestJudge) => {},
) {
  const requests = new RequestJudge();
  requests.cover(before);
  requests.routes.begin(api, "n1")(answer);
  meanwhile(requests);
  try {
    requests.check(after);
    return null;
  } catch (error) {
    return (error as { promise?: string }).promise;
  }
}

test.each([
  ["200 shop_web 7", null, null],
  ["200 shop_api 7", "routes", null],
  ["200 blog_web 7", "routes", "routes"],
  ["200 shop_ops_web 7", "routes", "routes"],
  ["200 site 1", "routes", "routes"],
  ["503 The service has no task", "requests", null],
  ["0 Error: certificate has expired", "requests", null],
])("the answer %j breaks %s, and %s for a route that is not covered", (answer, covered, other) => {
  const state = aState(web);
  expect(judge(answer, state)).toBe(covered);
  expect(judge(answer, aState(aService("shop_web", "shop.test", "stop-first")))).toBe(other);
  expect(judge(answer, state, state, (requests) => requests.suspend())).toBe(other);
  expect(judge(answer, state, state, ({ routes }) => routes.announce("shop", []))).toBe(other);
  expect(judge(answer, aState(web, aService("shop_api", "shop.test/api")), state)).toBe(other);
  expect(judge(answer, aState(web, aService("shop_api", "app.shop.test")), state)).toBe(covered);
});

test("a request that was sent before its route was covered is not judged", () => {
  const requests = new RequestJudge();
  const record = requests.routes.begin(home, "n1");
  requests.cover(aState(web));
  record("0 Error: timeout");
  requests.check(aState(web));
  expect(requests.routes.judgedCount).toBe(0);
});

test.each([
  [{}, null],
  [{ body: "shop_web 12" }, 'n2 answers "200 shop_web 12"'],
  [{ status: 0, body: "self-signed certificate" }, "n2 answers"],
  [{ serial: "02" }, "different certificates: n1 01, n2 02"],
])("a page with %j has the problem %s", (changes: Partial<Page>, words) => {
  const page = { status: 200, body: "shop_web 1", headers: {}, serial: "01" };
  const pages = new Map([
    ["n1", page],
    ["n2", { ...page, ...changes }],
  ]);
  expect(comparePages(pages, ["200 shop_web 1"])).toEqual(words && expect.stringContaining(words));
});

test("a canary must get its share, and no request may fail", () => {
  const answers = (canary: number, last = "200 site 1") => [
    ...Array(canary).fill("200 site 2"),
    ...Array(39 - canary).fill("200 site 1"),
    last,
  ];
  const all = [answers(10), answers(11), answers(13), answers(0), answers(10, "503")];
  expect(all.map((one) => findWrongShare(one, 25) === null)).toEqual([
    true,
    true,
    false,
    false,
    false,
  ]);
});

test("a failing canary must be aborted, and must not replace a task before", () => {
  const stateOf = (release: number, ...running: number[]) => {
    const { Spec } = aService("site", "site.test");
    const tasks = running.map((one) => ({
      ID: "t",
      ServiceID: "site",
      Spec: toTask(one),
      DesiredState: "running",
      Status: { State: "running" },
    }));
    const services = [{ ID: "site", Spec: { ...Spec, TaskTemplate: toTask(release) } }];
    return new SwarmState({ services, tasks, nodes: [], volumes: [] });
  };
  expect(findUnabortedCanary(stateOf(1, 1, 1))).toBeNull();
  expect(findUnabortedCanary(stateOf(2, 1, 1, 2))).toContain("release 2");
  expect(() => findUnabortedCanary(stateOf(2, 1, 2))).toThrow("was promoted");
});
