import { afterEach, beforeEach, expect, test } from "vitest";
import { removedContainerId } from "../testing/fake-containers.ts";
import { serve, type TestServer } from "../testing/serve.ts";

let served: TestServer;
beforeEach(async () => {
  served = await serve();
});
afterEach(() => served.close());

test("system df reports container sizes, even if a container is removed concurrently", async () => {
  const [container] = served.state.containers;
  if (container !== undefined)
    served.state.containers.push({ ...container, id: removedContainerId });
  const { Containers } = (await served.call("GET", "/system/df")).json() as {
    readonly Containers: readonly { readonly SizeRw?: number }[];
  };
  expect(Containers.map(({ SizeRw }) => SizeRw)).toEqual([5, 5, undefined]);
});

test("system df reports only the requested object types", async () => {
  const kinds = async (query: string) => {
    const answer = (await served.call("GET", `/system/df${query}`)).json() as object;
    return Object.entries(answer).flatMap(([name, value]) => (Array.isArray(value) ? [name] : []));
  };
  expect(await kinds("")).toEqual(["Images", "Containers", "Volumes", "BuildCache"]);
  expect(await kinds("?type=volume&type=image")).toEqual(["Images", "Volumes"]);
  expect((await served.call("GET", "/system/df?type=x")).json()).toMatchObject({
    message: "unknown object type: x",
  });
});

test("the event filter matches actions with details by prefix", async () => {
  const event = { type: "container", scope: "local", attributes: {}, timeNs: 1n } as const;
  const actions = ["health_status: healthy", "exec_create: sh", "exec_die", "die"];
  served.state.events.push(...actions.map((action) => ({ ...event, actorId: "1", action })));
  const found = async (name: string) => {
    const filters = encodeURIComponent(JSON.stringify({ event: [name] }));
    const answer = await served.call("GET", `/events?until=1&filters=${filters}`);
    return [...answer.text.matchAll(/"Action":"([^"]*)"/g)].map(([, action]) => action);
  };
  expect(await found("health_status")).toEqual(["health_status: healthy"]);
  expect(await found("exec_create")).toEqual(["exec_create: sh"]);
  expect(await found("die")).toEqual(["die"]);
  expect(await found("exec")).toEqual([]);
});
