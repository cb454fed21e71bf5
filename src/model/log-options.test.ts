/**
 * Checks that log options behave as in Docker, and that invalid options are rejected with Docker's
 * messages.
 */
import { expect, test } from "vitest";
import { parseLogOptions, selectLogDetails } from "./log-options.ts";

test.each([
  [{ name: "none", options: {} }, null],
  [null, {}],
  [
    { name: "json-file", options: { "max-size": "10m", "max-file": "3" } },
    { maxSizeBytes: 10_000_000, maxFiles: 3 },
  ],
  [
    { name: "", options: { mode: "non-blocking", "max-buffer-size": "4m" } },
    { mode: "non-blocking", maxBufferBytes: 4 * 1024 * 1024 },
  ],
  [
    { name: "", options: { "max-size": "1k", "max-file": "2", compress: "true" } },
    { maxSizeBytes: 1000, maxFiles: 2, compress: true },
  ],
  [{ name: "json-file", options: { "max-file": "3", labels: "a", env: "B" } }, { maxFiles: 3 }],
  [
    { name: "local", options: {} },
    { maxSizeBytes: 20_000_000, maxFiles: 5, compress: true },
  ],
])("parses the log driver %j", (driver, want) => {
  const usual = {
    maxSizeBytes: null,
    maxFiles: 1,
    mode: "blocking",
    maxBufferBytes: 1024 * 1024,
    compress: false,
  };
  expect(parseLogOptions(driver)).toEqual(want === null ? null : { ...usual, ...want });
});

test.each([
  [{ name: "awslogs", options: {} }, "error looking up logging plugin awslogs"],
  [{ name: "", options: { x: "1" } }, "unknown log opt 'x' for json-file log driver"],
  [{ name: "", options: { "max-size": "ten" } }, "invalid size: 'ten'"],
  [{ name: "", options: { "max-file": "0" } }, "max-file cannot be less than 1"],
  [{ name: "", options: { tag: "{{.Nope}}" } }, "can't evaluate field Nope"],
  [{ name: "local", options: { x: "1" } }, "unknown log opt 'x' for log driver local"],
  [{ name: "", options: { mode: "x" } }, "logging mode not supported: x"],
  [{ name: "", options: { "max-buffer-size": "1m" } }, "only supported with 'mode=non-blocking'"],
  [{ name: "", options: { compress: "true" } }, "compress cannot be true"],
  [{ name: "", options: { compress: "maybe" } }, 'strconv.ParseBool: parsing "maybe"'],
])("rejects the log driver %j", (driver, message) => {
  expect(() => parseLogOptions(driver)).toThrow(message);
});

test("log details contain the requested labels and variables, and the tag", () => {
  const container = {
    id: "a".repeat(64),
    name: "web.1",
    imageId: `sha256:${"b".repeat(64)}`,
    imageRef: "busybox:1",
    labels: { lab: "el", "x.y": "z", other: "no" },
    env: ["A=1=2", "B=3"],
    entrypoint: [],
    args: [],
    createdAt: 0,
    logPath: "",
  };
  const options = { labels: "lab,none", "labels-regex": "^x", env: "A", tag: "{{.Name}}/{{.ID}}" };
  const matches = (option: string, name: string) => option === "labels-regex" && name[0] === "x";
  expect(selectLogDetails({ name: "local", options }, container, "", matches)).toEqual({
    A: "1=2",
    lab: "el",
    tag: "web.1/aaaaaaaaaaaa",
    "x.y": "z",
  });
});
