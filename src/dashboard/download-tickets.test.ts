import { expect, onTestFinished, test } from "vitest";
import { instant } from "../model/testing/rows.ts";
import { DownloadTickets, ticketLifetimeMs } from "./download-tickets.ts";
import { serveDashboard } from "./testing/serve.ts";

const url = "/api/shoal/v1/volumes/shop_db/file?path=%2Fa";

test("a ticket works once, and only until it expires", () => {
  let nowMs = 0;
  const tickets = new DownloadTickets({ now: () => instant(nowMs) });
  const [first, second] = [tickets.issue("token", url), tickets.issue("token", url)];
  expect(tickets.redeem(first)).toEqual({ token: "token", url });
  expect(tickets.redeem(first)).toBeNull();
  nowMs += ticketLifetimeMs;
  expect(tickets.redeem(second)).toBeNull();
});

test.for(["", "/stream", "/api/secrets", "/api/shoal/v1/volumes/../file?", `${url}\r\n`])(
  "no ticket is issued for %j",
  (other) => {
    const tickets = new DownloadTickets({ now: () => instant(0) });
    expect(() => tickets.issue("token", other)).toThrow("not a volume's file");
  },
);

test("a ticket needs the cookie of the session that has requested it", async () => {
  const { origin, link, close } = await serveDashboard();
  onTestFinished(close);
  const post = (path: string, headers = {}, body = "") =>
    fetch(origin + path, { method: "POST", headers: { origin, ...headers }, body });
  const signIn = async () => {
    const { headers } = await post("/sign-in", {}, new URL(await link()).hash.slice(1));
    const [cookie = ""] = (headers.get("set-cookie") ?? "").split(";");
    return { cookie, "shoal-token": headers.get("shoal-token") };
  };
  const [own, other] = [await signIn(), await signIn()];
  const path = `/download?${new URLSearchParams({ url })}`;
  const download = async (cookie: string) => {
    const ticket = await (await post(path, own)).json();
    return (await fetch(`${origin}/download/${ticket}`, { headers: { cookie } })).text();
  };
  expect(await download(own.cookie)).toContain("volume shop_db not found");
  expect(await download(other.cookie)).toContain("not signed in");
  expect(await download("")).toContain("not signed in");
  expect((await post(path, { cookie: own.cookie })).status).toBe(401);
});
