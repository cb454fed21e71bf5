/** A rule names an issuer, and claims that an ID token of that issuer must all have. */
import { command, type Message, say } from "../../../lib/advice.ts";
import { failure, type ShoalError } from "../../../lib/errors.ts";

export interface LoginRule {
  /** The issuer's name in the swarm. */
  readonly issuer: string;
  /** A claim can be listed twice, to require two groups. In a pattern, `*` stands for any text. */
  readonly claims: readonly { readonly name: string; readonly pattern: string }[];
}

/** The verified claims of an ID token. */
export type Claims = Readonly<Record<string, unknown>>;

/** The first claim of a rule that a token does not satisfy. */
export interface Mismatch {
  readonly claim: string;
  /** The token's values. The list is empty if the token lacks the claim. */
  readonly values: readonly string[];
}

export const issuerNamePattern: RegExp = /^[a-z0-9][a-z0-9_.-]{0,31}$/;
/** @limit Logins: Characters in a rule. */
export const ruleLengthMax = 512;
/** @limit Logins: Rules in the label `shoal.http.login`. */
export const siteRulesMax = 20;

const example = "ISSUER:CLAIM=VALUE[,CLAIM=VALUE...], such as corp:groups=staff";

/** Parses `corp:groups=staff,hd=example.com`. Throws ShoalError("invalid"). */
export function parseRule(text: string): LoginRule {
  if (text.length > ruleLengthMax) throw invalid(text, `it exceeds ${ruleLengthMax} characters`);
  if (/\p{Cc}/u.test(text)) throw invalid(text, "it contains a control character");
  const [, issuer = "", list = ""] = /^([^:]*):?(.*)$/s.exec(text.trim()) ?? [];
  if (!issuerNamePattern.test(issuer) || list.startsWith("//")) {
    throw invalid(text, say`expected ${example}, with a name from ${command("issuer ls")}`);
  }
  if (list.trim() === "") {
    throw invalid(text, `without a claim, it would admit everyone; expected ${example}`);
  }
  const claims = splitOutsideQuotes(list, ",").map((field) => parseClaim(text, field.trim()));
  return { issuer, claims };
}

/** Parses rules that are separated by semicolons or line breaks. Throws ShoalError("invalid"). */
export function parseRules(text: string): readonly LoginRule[] {
  const texts = splitOutsideQuotes(text, ";\n").filter((entry) => entry.trim() !== "");
  if (texts.length > siteRulesMax) throw invalid(text, `at most ${siteRulesMax} rules are allowed`);
  return (texts.length === 0 ? [""] : texts).map((entry) => parseRule(entry.trim()));
}

/** Returns the one spelling by which a rule is stored and compared. */
export function formatRule({ issuer, claims }: LoginRule): string {
  const fields = claims.map(
    ({ name, pattern }) => `${name}=${/[,;=]|^\s|\s$/.test(pattern) ? `"${pattern}"` : pattern}`,
  );
  return `${issuer}:${fields.join(",")}`;
}

/** Returns null if the claims satisfy the rule. The caller has compared the issuer. */
export function findMismatch({ claims: required }: LoginRule, claims: Claims): Mismatch | null {
  for (const { name, pattern } of required) {
    const values = readClaim(claims, name);
    const fold = (text: string) => (name === "email" ? toAsciiLowerCase(text) : text);
    if (!values.some((value) => matchesPattern(fold(pattern), fold(value)))) {
      return { claim: name, values };
    }
    if (name === "email" && getVerifiedEmail(claims) === null) {
      return { claim: "email_verified", values: readClaim(claims, "email_verified") };
    }
  }
  return null;
}

/** Returns null unless the issuer has verified the address. At many, a person can enter any address. */
export function getVerifiedEmail(claims: Claims): string | null {
  const { email, email_verified: isVerified } = claims;
  return typeof email === "string" && String(isVerified) === "true" ? email : null;
}

/** Returns the values of a claim as text. `a.b` is the field `b` of the claim `a`, unless a claim has that name. */
export function readClaim(claims: Claims, name: string): readonly string[] {
  const path = Object.hasOwn(claims, name) ? [name] : name.split(".");
  const value = path.reduce<unknown>(
    (parent, key) =>
      typeof parent === "object" && parent !== null && Object.hasOwn(parent, key)
        ? (parent as Claims)[key]
        : undefined,
    claims,
  );
  return (Array.isArray(value) ? value : [value])
    .filter((item) => ["string", "number", "boolean"].includes(typeof item))
    .map(String);
}

function parseClaim(rule: string, field: string): LoginRule["claims"][number] {
  const [, name = "", quoted, bare] = /^([^\s=";]+)=(?:"([^"]*)"|([^";]*))$/.exec(field) ?? [];
  const pattern = quoted ?? bare?.trim();
  if (pattern === undefined) {
    throw invalid(
      rule,
      `${JSON.stringify(field.slice(0, 100))} is not CLAIM=VALUE; write one rule for each alternative, and put a value that contains a comma or a semicolon in double quotes`,
    );
  }
  if (/^\**$/.test(pattern)) {
    throw invalid(rule, `the claim ${name} needs a value, and * alone would admit everyone`);
  }
  if (name === "email" && !/^[^@]+@[^*@]+$/.test(pattern)) {
    throw invalid(rule, "expected an address such as ana@example.com, or *@example.com");
  }
  return { name, pattern };
}

/** It takes linear time for each `*`, unlike a regular expression. */
function matchesPattern(pattern: string, value: string): boolean {
  const [first = "", ...rest] = pattern.split("*");
  const last = rest.pop();
  if (last === undefined) return value === first;
  if (!value.startsWith(first)) return false;
  let offset = first.length;
  for (const part of rest) {
    const index = value.indexOf(part, offset);
    if (index < 0) return false;
    offset = index + part.length;
  }
  return value.length - last.length >= offset && value.endsWith(last);
}

/** Unicode case folding would make the Kelvin sign equal to a K. */
function toAsciiLowerCase(text: string): string {
  return text.replace(/[A-Z]/g, (letter) => letter.toLowerCase());
}

function splitOutsideQuotes(text: string, separators: string): string[] {
  const fields = [""];
  let isQuoted = false;
  for (const character of text) {
    if (character === '"') isQuoted = !isQuoted;
    if (!isQuoted && separators.includes(character)) fields.push("");
    else fields[fields.length - 1] += character;
  }
  return fields;
}

function invalid(text: string, reason: Message): ShoalError {
  return failure("invalid", say`invalid rule ${JSON.stringify(text.slice(0, 100))}: ${reason}`);
}
