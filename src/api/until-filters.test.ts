import { afterEach, beforeEach, expect, test } from "vitest";
import { serve, type TestServer } from "./testing/serve.ts";

let served: TestServer;
beforeEach(async () => {
  served = await serve();
});
afterEach(() => served.close());

test.each([
  [["1h", "1"], 0],
  [["1", "1h"], 0],
  [["1h", "2h"], 1],
])("the image list applies each of the until filters %j", async (until, count) => {
  const filters = encodeURIComponent(JSON.stringify({ until }));
  expect((await served.call("GET", `/images/json?filters=${filters}`)).json()).toHaveLength(count);
});

test.each(["images", "containers", "networks", "build"])(
  "a prune of %s rejects two until filters",
  async (kind) => {
    const filters = encodeURIComponent(JSON.stringify({ until: ["1h", "1"] }));
    const { status, text } = await served.call("POST", `/${kind}/prune?filters=${filters}`);
    expect([status, served.state.calls]).toEqual([400, []]);
    expect(text).toContain("more than one until filter specified");
  },
);
