import { expect, test } from "vitest";
import { isForbiddenAddress, parseReceiverUrl } from "./address.ts";
import { formatMail, formatNtfy, formatSlack } from "./formats.ts";
import { aMessage, anEntry } from "./testing/rows.ts";

const readSlack = (...entries: Parameters<typeof anEntry>[0][]) =>
  (
    JSON.parse(formatSlack(aMessage(entries.map((one) => anEntry(one))), "prod").body) as {
      text: string;
    }
  ).text;

test("a message has the cause and the next step", () => {
  expect(readSlack({})).toBe(
    '[prod] CRITICAL: Service web is in a crash loop\nCause: task: non-zero exit (1)\nSince: 2027-01-05 03:12 UTC\nNext: Run "shoal service logs web".',
  );
});

test.for(["<!channel>", "<https://a.test|click>", "@everyone", "[click](https://a.test)", "```"])(
  "%s in an error is no markup in a chat",
  (Cause) => expect(readSlack({ Cause })).not.toContain(Cause),
);

test("a command with a digest can be copied from a chat", () => {
  expect(readSlack({ Advice: "web@sha256:ab" })).toContain("web@sha256:ab");
});

test("many long alerts fit each format, and the rest is counted", () => {
  const entries = Array.from({ length: 100 }, () => anEntry({ Cause: "ü&".repeat(300) }));
  const [slack, ntfy] = [readSlack(...entries), formatNtfy(aMessage(entries), "prod").body];
  expect(slack.length).toBeLessThan(2_000);
  expect(Buffer.byteLength(ntfy)).toBeLessThan(4_096);
  for (const text of [slack, ntfy]) {
    const omitted = Number(/lists (\d+) more\.$/.exec(text)?.[1]);
    expect((text.match(/CRITICAL/g)?.length ?? 0) + omitted).toBe(100);
  }
  expect(formatMail(aMessage(entries)).match(/^Cause/gm)).toHaveLength(100);
});

test("the title of ntfy is encoded unless it is plain ASCII", () => {
  const { title = "" } = formatNtfy(aMessage(), "Köln").headers;
  expect(Buffer.from(title.slice(10, -2), "base64").toString()).toMatch(/^\[Köln\] CRITICAL/);
  expect(formatNtfy(aMessage(), "prod").headers).toMatchObject({
    title: "[prod] CRITICAL: Service web is in a crash loop",
    priority: "high",
  });
});

test.for([
  ["webhook", "\ufeffhttps://a.test/token\r\n", null],
  ["mail", "smtp://ops:p%40ss@a.test:25?tls=off", null],
  ["webhook", "a.test/token", /needs one URL/],
  ["webhook", "URL=https://a.test/token", /needs one URL/],
  ["slack", "https://a.test/token\nhttps://b.test/token", /needs one URL/],
  ["slack", "smtp://a.test/token", /needs --format mail/],
  ["mail", "https://a.test/token", /smtp:/],
  ["mail", "smtp://a.test?token=1", /only option/],
  ["mail", "smtp://ops:100%token@a.test", /%25/],
  ["ntfy", "https://a.test", /topic/],
  ["webhook", `https://a.test/${"token".repeat(500)}`, /longer than/],
  ["webhook", "http://169.254.0.1/token", /link-local/],
  ["webhook", "http://0xa9fe0001/token", /link-local/],
  ["webhook", "http://[::ffff:169.254.0.1]/token", /link-local/],
  ["webhook", "http://[FE80::1]/token", /link-local/],
] as const)("a %s receiver with the URL %j", ([format, url, refusal]) => {
  const parse = () => parseReceiverUrl(url, format);
  if (refusal === null) return expect(parse().hostname).toBe("a.test");
  expect(parse).toThrow(refusal);
  expect(parse).not.toThrow(/token/);
});

test("private and loopback addresses are allowed", () => {
  expect(
    ["10.0.0.1", "127.0.0.1", "::1", "fd00::1", "fe8.example"].filter(isForbiddenAddress),
  ).toEqual([]);
});
