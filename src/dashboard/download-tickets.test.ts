import { expect, test } from "vitest";
import { instant } from "../model/testing/rows.ts";
import { DownloadTickets, ticketLifetimeMs } from "./download-tickets.ts";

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
