import { expect, test } from "vitest";
import { ShoalError } from "../../lib/errors.ts";
import type { Cluster } from "../../model/cluster.ts";
import type { JoinToken } from "../../model/join-token.ts";
import { instant } from "../../model/testing/rows.ts";
import { createToken, parseTokenDigest, verifyJoinToken } from "./join-token.ts";

const digest = "d".repeat(50);
const ids = (letter: string) => ({ below: () => 0, id: () => letter.repeat(25) });
const worker = createToken(digest, ids("w"));
const manager = createToken(digest, ids("m"));
const made = (letter: string, changed: Partial<JoinToken> = {}): JoinToken => ({
  id: letter,
  token: createToken(digest, ids(letter)),
  role: "worker",
  createdAt: instant(0),
  expiresAt: null,
  usesMax: null,
  uses: 0,
  labels: { disk: "ssd" },
  availability: "drain",
  ...changed,
});
const madeTokens = [
  made("a"),
  made("b", { role: "manager", expiresAt: instant(101) }),
  made("c", { expiresAt: instant(100) }),
  made("e", { usesMax: 2, uses: 2 }),
];
const cluster = {
  rootCa: { digest },
  joinTokens: { worker, manager },
  madeTokens,
} as unknown as Cluster;
const roleOfToken = (text: string) => verifyJoinToken(cluster, text, instant(100)).role;

test("a token determines the role", () => {
  expect(roleOfToken(worker)).toBe("worker");
  expect(roleOfToken(` ${manager}\n`)).toBe("manager");
  expect(roleOfToken(createToken(digest, ids("a")))).toBe("worker");
  expect(roleOfToken(createToken(digest, ids("b")))).toBe("manager");
});

test("rejects each kind of invalid token with a specific message", () => {
  // Each row has an invalid token and the expected error.
  const table: [string, string, string][] = [
    ["SWMTKN-1-nonsense", "invalid", "invalid join token"],
    ["", "invalid", "invalid join token"],
    [createToken("e".repeat(50), ids("w")), "unauthorized", "another cluster"],
    [createToken(digest, ids("c")), "unauthorized", "the token is expired"],
    [createToken(digest, ids("e")), "unauthorized", "the token is used up"],
    [createToken(digest, ids("x")), "unauthorized", "secret matches neither"],
  ];
  for (const [token, code, words] of table) {
    try {
      roleOfToken(token);
      expect.unreachable(token);
    } catch (error) {
      expect(error).toBeInstanceOf(ShoalError);
      expect((error as ShoalError).code).toBe(code);
      expect((error as ShoalError).message).toContain(words);
    }
  }
});

test("parseTokenDigest returns the digest that pins the CA", () => {
  expect(parseTokenDigest(worker)).toBe(digest);
});
