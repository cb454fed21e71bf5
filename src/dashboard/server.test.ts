/**
 * Checks that only signed-in users see the cluster, that cross-site requests are rejected, and that
 * changes are streamed. The tests run a real server against an in-memory cluster.
 */
import { once } from "node:events";
import { get, type IncomingMessage } from "node:http";
import { hostname } from "node:os";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { WebSocket } from "ws";
import { ids } from "../api/testing/fake-state.ts";
import { failure } from "../lib/errors.ts";
import { noSignIns, withAllSignedOut } from "../model/sign-ins.ts";
import type { FeedMessage } from "./feed.ts";
import { type ServedDashboard, serveDashboard } from "./testing/serve.ts";

let dashboard: ServedDashboard;
beforeAll(async () => {
  dashboard = await serveDashboard();
});
afterAll(() => dashboard.close());

const post = (path: string, body: string, headers: Record<string, string> = {}) =>
  fetch(`${dashboard.origin}${path}`, {
    method: "POST",
    body,
    headers: { origin: dashboard.origin, ...headers },
  });

async function signedIn(): Promise<Record<string, string>> {
  const response = await post("/sign-in", new URL(await dashboard.link()).hash.slice(1));
  expect(response.status).toBe(204);
  const [cookie = ""] = (response.headers.get("set-cookie") ?? "").split(";");
  return { cookie, "shoal-token": response.headers.get("shoal-token") ?? "" };
}

test("a sign-in link works only once", async () => {
  const link = new URL(await dashboard.link()).hash.slice(1);
  expect((await post("/sign-in", link)).status).toBe(204);
  const second = await post("/sign-in", link);
  expect(second.status).toBe(401);
  expect(await second.text()).toContain("has already been used or has expired");
  expect((await post("/sign-in", "")).status).toBe(401);
  expect((await post("/sign-in", "x".repeat(5000))).status).toBe(400);
});

test("without a quorum, a link shows the outage, gives no session, and can still be revoked", async () => {
  const createLink = async () => new URL(await dashboard.link()).hash.slice(1);
  const [link, revoked] = [await createLink(), await createLink()];
  const update = vi
    .spyOn(dashboard.signIns, "update")
    .mockRejectedValue(failure("unavailable", "The swarm does not have a leader."));
  onTestFinished(() => update.mockRestore());
  const waiting = await post("/sign-in", link);
  expect([waiting.status, waiting.headers.has("set-cookie")]).toEqual([503, false]);
  expect(await waiting.json()).toMatchObject({ outage: { hasNoLeader: true } });
  expect(await (await post("/sign-in", `${link}x`)).json()).not.toHaveProperty("outage");
  update.mockRestore();
  expect((await post("/sign-in", link)).status).toBe(204);
  await dashboard.signIns.update(({ signIns = noSignIns }) => withAllSignedOut(signIns));
  expect((await post("/sign-in", revoked)).status).toBe(401);
});

test.each(["/stream", "/events", "/api/tasks"])(
  "%s needs both the cookie and the token",
  async (path) => {
    for (const [name, value] of Object.entries(await signedIn())) {
      const response = await fetch(`${dashboard.origin}${path}`, { headers: { [name]: value } });
      expect(response.status, `only ${name}`).toBe(401);
    }
  },
);

test.each([
  ["127.0.0.1:9000", 200],
  ["[::1]:8080", 200],
  ["LOCALHOST:8080", 200],
  [hostname(), 200],
  ["rebound.test:8080", 403],
  ["localhost.rebound.test", 403],
  ["127.0.0.1.rebound.test", 403],
])("responds to Host %s with %i", async (host, status) => {
  const outgoing = get(`${dashboard.origin}/icon.svg`, { headers: { host } });
  const [response] = (await once(outgoing, "response")) as [IncomingMessage];
  expect(response.resume().statusCode).toBe(status);
});

test("a reverse proxy may pass its own name", async () => {
  const outgoing = get(`${dashboard.origin}/icon.svg`, {
    headers: { host: "shoal.example.test", "x-forwarded-for": "192.0.2.1" },
  });
  const [response] = (await once(outgoing, "response")) as [IncomingMessage];
  expect(response.resume().statusCode).toBe(200);
});

test("rejects requests without a session, from other sites, or to other API paths", async () => {
  const headers = await signedIn();
  const get = async (path: string, more: Record<string, string> = {}) =>
    (await fetch(`${dashboard.origin}${path}`, { headers: { ...headers, ...more } })).status;
  expect(await get("/api/tasks")).toBe(200);
  expect((await fetch(`${dashboard.origin}/api/tasks`)).status).toBe(401);
  expect(await get("/api/tasks", { "sec-fetch-site": "cross-site" })).toBe(403);
  expect(await get("/api/containers/json")).toBe(404);
  expect(await get("/api/secrets/key")).toBe(404);
  expect(await get("/../package.json")).toBe(404);
  expect(await get("/%2e%2e%2fpackage.json")).toBe(404);
  const foreign = await post("/api/services/create", "{}", {
    ...headers,
    origin: "http://192.0.2.7",
  });
  expect(foreign.status).toBe(403);
});

test("parses stack files for signed-in users and reports their errors", async () => {
  const headers = await signedIn();
  const body = (text: string) => JSON.stringify({ name: "s", text, files: {} });
  const read = await post("/stack", body("services: { a: { image: b } }"), headers);
  expect(await read.json()).toMatchObject({ stack: { services: [{ Name: "s_a" }] } });
  const broken = await post("/stack", body("a: b: c"), headers);
  expect([broken.status, await broken.text()]).toEqual([400, expect.stringContaining("line 1")]);
  expect((await post("/stack", "no JSON", headers)).status).toBe(400);
  expect((await post("/stack", body(""), {})).status).toBe(401);
});

test("a viewer receives the full overview, followed by changes", async () => {
  const headers = await signedIn();
  const ended = new AbortController();
  const response = await fetch(`${dashboard.origin}/stream`, { headers, signal: ended.signal });
  const messages = readMessages(response);
  const first = await messages.next();
  const overview = first.value?.kind === "overview" ? first.value.overview : null;
  const services = Object.values(overview?.services ?? {}) as readonly { name: string }[];
  expect(services.map(({ name }) => name)).toEqual(["web", "everywhere"]);
  const [task, ...others] = dashboard.world.tasks;
  if (task === undefined) throw new Error("the world has tasks");
  dashboard.world.tasks = [{ ...task, status: { ...task.status, state: "failed" } }, ...others];
  const second = await messages.next();
  expect(second.value).toEqual({ kind: "change", change: { tasks: { [task.id]: null } } });
  ended.abort();
});

/** Creates an exec, and connects to it as the page does, except for the given headers. */
async function openShell(session: Record<string, string>, overrides: Record<string, string> = {}) {
  const created = await post(
    `/api/containers/${ids.container}/exec`,
    JSON.stringify({ Cmd: ["sh"], Tty: true, AttachStdin: true, AttachStdout: true }),
    { ...session, "content-type": "application/json" },
  );
  const { Id } = (await created.json()) as { Id: string };
  const {
    "shoal-token": token = "",
    id = Id,
    ...rest
  } = { ...session, origin: dashboard.origin, ...overrides } as Record<string, string>;
  const headers = Object.fromEntries(Object.entries(rest).filter(([, value]) => value !== ""));
  const url = `${dashboard.origin.replace("http", "ws")}/shell/${id}`;
  return new WebSocket(url, ["shoal-shell", token], { headers });
}

test.each([
  [{ origin: "http://127.0.0.1:1" }, 403],
  [{ origin: "" }, 403],
  [{ cookie: "" }, 401],
  [{ "shoal-token": "wrong" }, 401],
  [{ id: "other" }, 404],
])("refuses a shell with %j", async (overrides, status) => {
  const [error] = await once(await openShell(await signedIn(), overrides), "error");
  expect(String(error)).toContain(`Unexpected server response: ${status}`);
});

test("a shell carries data in both directions, and closes when its session ends", async () => {
  const session = await signedIn();
  const socket = await openShell(session);
  await once(socket, "open");
  socket.send(Buffer.from("hello"));
  expect(String(await once(socket, "message"))).toMatch(/hello/i);
  await Promise.all([once(socket, "close"), post("/sign-out", "", session)]);
});

test("a shell shows why its process cannot be started", async () => {
  const socket = await openShell(await signedIn(), { id: "0".repeat(64) });
  const [message] = await Promise.all([once(socket, "message"), once(socket, "close")]);
  expect(String(message[0])).toContain("No such exec instance");
});

async function* readMessages(response: Response): AsyncGenerator<FeedMessage> {
  let held = "";
  for await (const piece of response.body as unknown as AsyncIterable<Uint8Array>) {
    held += new TextDecoder().decode(piece);
    const events = held.split("\n\n");
    held = events.pop() ?? "";
    for (const event of events) {
      if (!event.startsWith("data: ")) continue;
      const message = JSON.parse(event.slice("data: ".length)) as
        | FeedMessage
        | { kind: "managers" };
      if (message.kind !== "managers") yield message;
    }
  }
}
