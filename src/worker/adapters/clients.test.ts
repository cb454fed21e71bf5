import { expect, test } from "vitest";
import { countClients } from "./clients.ts";

const head = "  sl  local_address rem_address   st tx_queue";
const row = (own: string, other: string, state: string) =>
  `   0: ${own} ${other} ${state} 00000000`;
const server = row("00000000:0050", "00000000:0000", "0A");

test.each([
  ["nobody", [server], 0],
  ["a client", [server, row("0200000A:0050", "0900000A:9C40", "01")], 1],
  ["one that has gone", [server, row("0200000A:0050", "0900000A:9C40", "06")], 0],
  ["a connection of its own", [server, row("0200000A:9C40", "0900000A:1538", "01")], 0],
])("%s", (_, rows, want) => {
  expect(countClients([[head, ...rows, ""].join("\n"), ""])).toBe(want);
});
test("counts the IPv4 clients of a dual-stack IPv6 server", () => {
  const six = [head, row(`${"0".repeat(32)}:0050`, `${"0".repeat(32)}:0000`, "0A")].join("\n");
  const four = [head, row("0200000A:0050", "0900000A:9C40", "01")].join("\n");
  expect(countClients([four, six])).toBe(1);
});
test("with an address, counts only its clients, also those of a dual-stack server", () => {
  const four = [
    head,
    server,
    ...["0200000A", "0201000A"].map((own) => row(`${own}:0050`, "0900000A:9C40", "01")),
  ];
  const six = [head, row(`${"0".repeat(16)}FFFF00000200000A:0050`, `${"0".repeat(32)}:9C40`, "01")];
  const tables = [four.join("\n"), six.join("\n")];
  expect(
    ["10.0.0.2", "10.0.1.2", "10.0.2.2"].map((address) => countClients(tables, address)),
  ).toEqual([2, 1, 0]);
});
