/**
 * Tests that the daemon reads its proxy settings as dockerd does and never prints their passwords.
 */
import { expect, test } from "vitest";
import { maskCredentials } from "../../lib/url-credentials.ts";
import { readProxies } from "./proxy-settings.ts";
import { mergeSettings, readArguments, readSettingsFile } from "./settings.ts";

function read(args: readonly string[], file: object, environment: Record<string, string> = {}) {
  const fromFile = readSettingsFile(Buffer.from(JSON.stringify(file)));
  const settings = mergeSettings(readArguments(args).values, fromFile);
  return readProxies((key) => settings.text(key), environment);
}

test("flags and the proxies key override the environment, value by value", () => {
  const file = { proxies: { "https-proxy": "file:3128" } };
  const environment = { HTTP_PROXY: "http://env", HTTPS_PROXY: "http://env", no_proxy: ".lan" };
  expect(read(["--http-proxy", "http://flag:3128"], file, environment)).toEqual({
    httpProxy: "http://flag:3128",
    httpsProxy: "file:3128",
    noProxy: ".lan",
  });
});

test.each([
  [[], { proxies: "http://ana:sesame@proxy" }, "proxies must be an object"],
  [[], { proxies: { default: {} } }, 'proxies has no key "default"'],
  [[], { proxies: { "no-proxy": ["a"] } }, "no-proxy must be"],
  [["--http-proxy=ftp://ana:sesame@proxy"], {}, 'invalid http-proxy "ftp://xxxxx:xxxxx@proxy"'],
  [["--https-proxy=http://ana:sesame/1@proxy"], {}, "percent-encode"],
  [
    ["--http-proxy=http://ana:sesame@a"],
    { proxies: { "http-proxy": "http://ana:sesame@b" } },
    "http-proxy: (from flag: http://xxxxx:xxxxx@a, from file: http://xxxxx:xxxxx@b)",
  ],
])("rejects %j with %j without printing the password", (args, file, message) => {
  expect(() => read(args, file)).toThrow(message);
  expect(() => read(args, file)).not.toThrow("sesame");
});

test.each([
  ["http://ana:se@me@proxy:3128/", "http://xxxxx:xxxxx@proxy:3128/"],
  ["ana:sesame@proxy:3128", "xxxxx:xxxxx@proxy:3128"],
  ["https://files.example/@scope/a.tgz", "https://files.example/@scope/a.tgz"],
  ["", ""],
])("%j is shown as %j", (url, shown) => {
  expect(maskCredentials(url)).toBe(shown);
});
