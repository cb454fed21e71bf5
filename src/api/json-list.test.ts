import { fastify } from "fastify";
import { expect, test } from "vitest";
import { sendJsonList } from "./json-list.ts";

test.each([0, 1, 50_000])(
  "a list of %i items is byte-identical to a single JSON document",
  async (length) => {
    const items = Array.from({ length }, (_, at) => ({ name: `é${at}` }));
    const app = fastify().get("/", (_request, reply) => sendJsonList(reply, items, (item) => item));
    const { body, headers } = await app.inject("/");
    expect(body === `${JSON.stringify(items)}\n`).toBe(true);
    expect(headers["content-type"]).toBe("application/json");
  },
);

test("yields to the event loop while slow items are converted", async () => {
  let hasTurned = false;
  const app = fastify().get("/", (_request, reply) => {
    setImmediate(() => {
      hasTurned = true;
    });
    return sendJsonList(reply, [1, 2], () => {
      for (const end = performance.now() + 15; performance.now() < end;);
      return hasTurned;
    });
  });
  expect((await app.inject("/")).json()).toEqual([false, true]);
});
