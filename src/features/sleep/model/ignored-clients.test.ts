import { expect, test } from "vitest";
import { featureLevels } from "../../../model/feature-level.ts";
import { ignoredClients } from "./ignored-clients.ts";

test("the list has subnets, paths and words of the User-Agent", () => {
  expect(ignoredClients.parse("192.0.2.1, /robots.txt,/.well-known/, agent:Bot,::1")).toEqual({
    subnets: ["192.0.2.1/32", "::1/128"],
    paths: ["/robots.txt", "/.well-known"],
    agents: ["bot"],
  });
});

test.each([
  "",
  "/",
  "/a/../b",
  "/a b",
  "/a\n",
  "bot",
  "agent:",
  "agent:a|b",
  "agent:a;b",
  Array.from({ length: 21 }, (_, index) => `agent:a${index}`).join(),
])("%j is refused", (text) => {
  expect(ignoredClients.parse(text)).toBeUndefined();
});

test("only paths and words need managers that know them", () => {
  expect(["192.0.2.0/24", "/a", "agent:bot"].map((t) => ignoredClients.valueLevel?.(t))).toEqual([
    undefined,
    featureLevels.frontDoor,
    featureLevels.frontDoor,
  ]);
});
