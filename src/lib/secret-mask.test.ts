import { createHash } from "node:crypto";
import { expect, test } from "vitest";
import { MaskedStream, SecretValues } from "./secret-mask.ts";
import { runToCompletion } from "./steps.ts";

function toValues(...secrets: readonly string[]): SecretValues {
  const values = new SecretValues();
  for (const secret of secrets) runToCompletion(values.add(Buffer.from(secret)));
  return values;
}

const long = createHash("sha512").update("token").digest("base64");

test.each([
  [["BUILDSECRET777\n"], "+ T=BUILDSECRET777\n+ test -n BUILDSECRET777", "+ T=***\n+ test -n ***"],
  [[long], `a ${long} b`, "a *** b"],
  [["first line\r\n  second line\r\n}\r\n"], "> first line\n> second line\n}", "> ***\n> ***\n}"],
  [["a\nb\nc\n"], "a\nb\nc\n", "***\n"],
  [['export TOKEN="abcdefgh"\nDEBUG=true'], "+ TOKEN=abcdefgh true", "+ TOKEN=*** true"],
  [['{"id":"app","client_secret": "abcdefgh"}'], "app abcdefgh", "app ***"],
  [
    ['{"api_tokens":["abcdefgh", "ijklmnop"]}'],
    "api_tokens abcdefgh ijklmnop",
    "api_tokens *** ***",
  ],
  [["keys:\n  - abcdefgh", "a: ijklmnop # note"], "abcdefgh ijklmnop", "*** ***"],
  [["a: [abcdefgh, {api_token: ijklmnop}]"], "abcdefgh api_token ijklmnop", "*** api_token ***"],
  [["A='abcdefgh' # note", '["ijkl\\/mnop"]'], "abcdefgh ijkl/mnop", "*** ***"],
  [
    ["npmAuthToken: 'abcdefgh'", "machine a login b password ijklmnop"],
    "abcdefgh ijklmnop",
    "*** ***",
  ],
  [["a: [\n  abcdefgh,\n  ijklmnop ]"], "abcdefgh ijklmnop", "*** ***"],
  [["a: &x !!str abcdefgh", "- - ijklmnop"], "abcdefgh ijklmnop", "*** ***"],
  [["a: 'abc''defg'", "B = ijklmnop ; note"], "abc'defg ijklmnop", "*** ***"],
  [['A="abc\\$defg"', '["ijk\\u0026mnop"]'], "abc$defg ijk&mnop", "*** ***"],
  [["abcd", "cdef", "abcdxy"], "abcdef abcdxy abcdx", "*** *** ***x"],
  [["pässwört🔑"], "(pässwört🔑)", "(***)"],
  [["hunter2"], "hunter hunter", "hunter hunter"],
  [["1", "abc\n", "", " \n \n \n"], "1 abc \n \n \n", "1 abc \n \n \n"],
])("the secrets %j turn %j into %j, wherever it is split", (secrets, text, expected) => {
  const values = toValues(...secrets);
  expect(values.mask(text)).toBe(expected);
  const stream = new MaskedStream(values);
  for (let size = 1; size <= text.length; size++) {
    let shown = "";
    for (let start = 0; start < text.length; start += size)
      shown += stream.push(text.slice(start, start + size));
    expect(shown + stream.end()).toBe(expected);
  }
});

test("only what may begin a value waits for the next chunk", () => {
  const stream = new MaskedStream(toValues("first line\nsecond line\n"));
  expect([stream.push("done\n"), stream.push("the fir"), stream.end()]).toEqual([
    "done\n",
    "the ",
    "fir",
  ]);
});

test("a long value that almost matches everywhere holds back only a few characters", () => {
  const stream = new MaskedStream(toValues(`${"a".repeat(31)}b`.repeat(1_000)));
  expect(stream.push("a".repeat(50_000))).toHaveLength(50_000 - 31);
});
