/** Checks that docs/reference/api.md lists exactly the `/shoal/v1` routes that the API server registers. */
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { readFileSync } from "node:fs";
import type { FastifyInstance } from "fastify";
import { expect, test } from "vitest";
import { serve } from "../src/api/testing/serve.ts";

/** Starts an API server and returns its routes as "METHOD /path/{parameter}". */
async function listRegisteredRoutes(): Promise<string[]> {
  const routes = new Set<string>();
  // Fastify publishes each new instance on this channel before it has any routes.
  const channel = "fastify.initialization";
  const recordRoutes = (message: unknown) => {
    (message as { fastify: FastifyInstance }).fastify.addHook("onRoute", ({ method, url }) => {
      for (const name of [method].flat()) routes.add(`${name} ${url.replace(/:(\w+)/g, "{$1}")}`);
    });
  };
  subscribe(channel, recordRoutes);
  try {
    await (await serve()).close();
  } finally {
    unsubscribe(channel, recordRoutes);
  }
  return [...routes];
}

test("docs/reference/api.md lists exactly the routes under /shoal/v1", async () => {
  const registered = (await listRegisteredRoutes()).filter((route) => route.includes(" /shoal/"));
  const rows = readFileSync("docs/reference/api.md", "utf8").matchAll(/^\| `([A-Z]+ \/\S+)` \|/gm);
  expect(registered.length).toBeGreaterThan(0);
  expect([...rows].map(([, route]) => route).sort()).toEqual(registered.sort());
});
