import { describe, expect, test } from "vitest";
import {
  bestPlatformMatch,
  normalizePlatform,
  type Platform,
  parsePlatform,
  platformName,
} from "./platform.ts";

const platform = (text: string): Platform => {
  const [os = "", architecture = "", variant = ""] = text.split("/");
  return { os, architecture, variant };
};

describe("bestPlatformMatch", () => {
  test.each([
    ["linux/amd64", ["windows/amd64", "linux/arm64", "linux/amd64"], "linux/amd64"],
    ["linux/amd64", ["linux/386", "linux/arm64"], "linux/386"],
    ["linux/amd64/v3", ["linux/amd64", "linux/amd64/v2", "linux/amd64/v4"], "linux/amd64/v2"],
    ["linux/amd64", ["linux/amd64/v2"], null],
    ["linux/arm/v7", ["linux/arm/v5", "linux/arm/v6", "linux/arm64"], "linux/arm/v6"],
    ["linux/arm64", ["linux/arm/v7", "linux/arm64/v8"], "linux/arm64/v8"],
    ["linux/arm64", ["linux/arm/v5", "linux/arm/v7"], "linux/arm/v7"],
    ["linux/amd64", ["unknown/unknown"], null],
    ["linux/s390x", ["linux/amd64", "linux/s390x"], "linux/s390x"],
  ])("%s among %j", (wanted, offered, best) => {
    const items = offered.map((text) => ({ text, platform: platform(text) }));
    expect(bestPlatformMatch(platform(wanted), items)?.text ?? null).toBe(best);
  });

  test("ranks an image without a platform after those that match", () => {
    const silent = { platform: null };
    const fitting = { platform: platform("linux/386") };
    expect(bestPlatformMatch(platform("linux/amd64"), [silent, fitting])).toBe(fitting);
    expect(bestPlatformMatch(platform("linux/amd64"), [silent])).toBe(silent);
  });
});

test.each([
  ["linux/x86_64", "linux/amd64"],
  ["linux/aarch64", "linux/arm64"],
  ["linux/arm64/v8", "linux/arm64"],
  ["linux/armhf", "linux/arm/v7"],
  ["linux/armel", "linux/arm/v6"],
  ["linux/arm/6", "linux/arm/v6"],
  ["Linux/i686", "linux/386"],
])("%s is %s", (text, name) => {
  expect(platformName(normalizePlatform(platform(text)))).toBe(name);
});

test("parses a platform specifier", () => {
  const own = platform("linux/amd64");
  for (const text of ["", "linux", "linux/amd64", "amd64", "linux/x86_64"]) {
    expect(parsePlatform(text, own)).toEqual(own);
  }
  expect(platformName(parsePlatform("macOS/aarch64", own))).toBe("darwin/arm64");
  expect(platformName(parsePlatform("linux/future", own))).toBe("linux/future");
});

test.each([
  ["nintendo64", "unknown operating system or architecture"],
  ["a b", "is an invalid OS component"],
  ["/", "is an invalid OS component"],
  ["linux/", "is an invalid component"],
  ["linux/*", "wildcards not yet supported"],
  ["linux/arm/v7/x", "cannot parse platform specifier"],
])("rejects the platform %j", (text, message) => {
  expect(() => parsePlatform(text, platform("linux/amd64"))).toThrow(message);
});
