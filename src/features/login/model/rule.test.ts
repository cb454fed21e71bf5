import * as fc from "fast-check";
import { expect, test } from "vitest";
import { findMismatch, formatRule, parseRule, parseRules } from "./rule.ts";

const verified = { email_verified: true };

test.each<[string, object, string | null]>([
  ["c:groups=staff", { groups: ["a", "staff"] }, null],
  ["c:groups=staff", { groups: "staff" }, null],
  ["c:groups=staff", { groups: ["staff-2", "Staff"] }, "groups"],
  ["c:groups=staff", { groups: [["staff"]] }, "groups"],
  ["c:groups=staff", {}, "groups"],
  ["c:groups=a,groups=b", { groups: ["b", "a"] }, null],
  ["c:groups=a,groups=b", { groups: ["a"] }, "groups"],
  ["c:repository_id=42,ref=refs/heads/main", { repository_id: 42, ref: "refs/heads/main" }, null],
  [
    "c:repository_id=42,ref=refs/heads/main",
    { repository_id: "42", ref: "refs/heads/main2" },
    "ref",
  ],
  ["c:repository_id=42", { repository_id: "420" }, "repository_id"],
  ["c:ref_protected=true", { ref_protected: true }, null],
  ["c:ref=refs/pull/*/merge", { ref: "refs/pull/7/merge" }, null],
  ["c:ref=refs/pull/*/merge", { ref: "refs/pull/merge" }, "ref"],
  ["c:ref=a.c", { ref: "abc" }, "ref"],
  ["c:email=*@corp.test", { email: "Ann@Corp.test", ...verified }, null],
  ["c:email=*@corp.test", { email: "ann@corp.test", email_verified: "true" }, null],
  ["c:email=*@corp.test", { email: "ann@corp.test.evil.test", ...verified }, "email"],
  ["c:email=*@corp.test", { email: "ann@corp.test" }, "email_verified"],
  ["c:email=*@corp.test", { email: "ann@corp.test", email_verified: "false" }, "email_verified"],
  ["c:email=kim@corp.test", { email: "\u212Aim@corp.test", ...verified }, "email"],
  ["c:realm.roles=admin", { realm: { roles: ["admin"] } }, null],
  ["c:https://corp.test/roles=admin", { "https://corp.test/roles": ["admin"] }, null],
  ["c:constructor.name=Object", {}, "constructor.name"],
  ['c:groups="cn=ops,dc=corp"', { groups: ["cn=ops,dc=corp"] }, null],
  ["c:groups=Site Admins, hd=corp.test", { groups: ["Site Admins"], hd: "corp.test" }, null],
])("%s finds in %j the mismatch %s", (rule, claims, expected) => {
  expect(findMismatch(parseRule(rule), { ...claims })?.claim ?? null).toBe(expected);
});

test.each([
  ["corp", "without a claim"],
  ["corp:", "without a claim"],
  ["groups=staff", "expected ISSUER:CLAIM=VALUE"],
  ["https://id.test:groups=staff", 'with a name from "shoal issuer ls"'],
  ["corp:groups", "is not CLAIM=VALUE"],
  ["corp:groups=a,b", "one rule for each alternative"],
  ["corp:groups=a,", "is not CLAIM=VALUE"],
  ['corp:groups="a', "is not CLAIM=VALUE"],
  ["github:repository_id=", "needs a value"],
  ["corp:sub=*", "would admit everyone"],
  ["corp:email=*corp.test", "*@example.com"],
  ["corp:email=ann@*", "*@example.com"],
  ["corp:a=b\u0007", "control character"],
  [`corp:a=${"b".repeat(600)}`, "exceeds 512 characters"],
])("the rule %j is refused", (text, message) => {
  expect(() => parseRule(text)).toThrow(message);
});

test("a label separates its rules by semicolons and line breaks, except in quotes", () => {
  const rules = parseRules('a:g=1; b:g="x;y"\r\nc:g=3\n').map(formatRule);
  expect(rules).toEqual(["a:g=1", 'b:g="x;y"', "c:g=3"]);
  expect(() => parseRules(" ; ")).toThrow("invalid rule");
});

test("the stored spelling of a rule has the same meaning", async () => {
  const pattern = fc.stringMatching(/^[ a-c,;=:*]{0,6}x$/);
  const claims = fc.array(fc.record({ name: fc.constantFrom("a", "b.c"), pattern }), {
    minLength: 1,
  });
  await fc.assert(
    fc.property(claims, (list) => {
      const rule = { issuer: "corp", claims: list };
      expect(parseRule(formatRule(rule))).toEqual(rule);
    }),
  );
});

test("a pattern matches as the corresponding regular expression does", async () => {
  await fc.assert(
    fc.property(
      fc.stringMatching(/^[ab*]{0,5}$/),
      fc.stringMatching(/^[ab]{0,6}$/),
      (pattern, a) => {
        const mismatch = findMismatch({ issuer: "c", claims: [{ name: "a", pattern }] }, { a });
        expect(mismatch === null).toBe(RegExp(`^${pattern.replaceAll("*", ".*")}$`).test(a));
      },
    ),
    { numRuns: 2_000 },
  );
});
