import { expect, test } from "vitest";
import { buildLogForward, forwardsLogs, parseLogOptions } from "./log-options.ts";

const container = {
  id: "0123456789abcdef",
  name: "web",
  imageId: "sha256:1",
  imageRef: "shop",
  command: "serve",
  createdAt: "2026-01-01T00:00:00.000Z",
};

function driver(name: string, options: string) {
  const pairs = options.split(" ").filter(Boolean);
  return { name, options: Object.fromEntries(pairs.map((pair) => pair.split("="))) };
}

test.each([
  ["syslog", "", { receiver: { kind: "local" }, format: { facility: 3, tag: "0123456789ab" } }],
  ["syslog", "syslog-address=udp://logs", { receiver: { kind: "udp", host: "logs", port: 514 } }],
  ["syslog", "syslog-address=tcp://[::1]:601", { receiver: { host: "::1", port: 601 } }],
  [
    "syslog",
    "syslog-address=unixgram:///run/l",
    { receiver: { kind: "unixgram", path: "/run/l" } },
  ],
  ["syslog", "syslog-facility=local7", { format: { facility: 23 }, retriesMax: 0 }],
  [
    "syslog",
    "syslog-facility=13 mode=non-blocking",
    { format: { facility: 13 }, retriesMax: null },
  ],
  [
    "syslog",
    "syslog-address=tcp+tls://a:1 syslog-tls-skip-verify=false",
    { receiver: { tls: { skipVerify: false } } },
  ],
  ["gelf", "gelf-address=udp://a:1", { format: { compression: "gzip", compressionLevel: 1 } }],
  ["gelf", "gelf-address=tcp://a:1", { retriesMax: 3, retryWaitMs: 1_000 }],
  ["gelf", "gelf-address=tcp://a:1 gelf-tcp-max-reconnect=0", { retriesMax: 0 }],
  ["fluentd", "", { receiver: { kind: "tcp", host: "127.0.0.1", port: 24_224 }, retriesMax: null }],
  ["fluentd", "fluentd-address=localhost:1", { receiver: { host: "localhost", port: 1 } }],
  ["fluentd", "fluentd-address=:1", { receiver: { host: "127.0.0.1", port: 1 } }],
  ["fluentd", "fluentd-read-timeout=1.5s", { readTimeoutMs: 1_500 }],
  ["fluentd", "fluentd-async=true", { mode: "non-blocking", maxBufferBytes: 8 * 2 ** 20 }],
  ["fluentd", "fluentd-retry-wait=2s fluentd-max-retries=3", { retryWaitMs: 2_000, retriesMax: 2 }],
])("%s with %j", (name, options, expected) => {
  expect(parseLogOptions(driver(name, options))).toMatchObject({ maxFiles: 5 });
  expect(buildLogForward(driver(name, options), container, {})).toMatchObject(expected);
});

test.each([
  ["syslog", "max-size=1m", "unknown log opt 'max-size' for syslog log driver"],
  ["syslog", "syslog-address=logs:514", "unsupported scheme: ''"],
  ["syslog", "syslog-address=http://logs", "unsupported scheme: 'http'"],
  ["syslog", "syslog-address=tcp://logs:70000", "expected PROTOCOL://HOST:PORT"],
  ["syslog", "syslog-address=tcp+tls://a syslog-tls-key=/k", "must be set together"],
  ["syslog", "syslog-facility=24", "invalid syslog facility"],
  ["syslog", "syslog-format=json", "Invalid syslog format"],
  ["syslog", "cache-disabled=maybe", "invalid syntax"],
  ["gelf", "", "gelf-address is a required parameter"],
  ["gelf", "gelf-address=udp://logs", "please provide gelf-address as proto://host:port"],
  ["gelf", "gelf-address=tcp://a:1 gelf-compression-type=gzip", "only supported on UDP"],
  ["gelf", "gelf-address=udp://a:1 gelf-compression-level=10", 'unknown value "10"'],
  ["gelf", "gelf-address=udp://a:1 gelf-tcp-max-reconnect=1", "only valid for TCP"],
  ["fluentd", "fluentd-address=udp://a", "unsupported scheme: 'udp'"],
  ["fluentd", "fluentd-address=tcp://a/b", "should not contain a path element"],
  ["fluentd", "fluentd-retry-wait=1", "must be a duration"],
  ["fluentd", "fluentd-async-reconnect-interval=1m", "must be between 100ms and 10s"],
])("%s refuses %j", (name, options, message) => {
  expect(() => parseLogOptions(driver(name, options))).toThrow(message);
});

test("the cache options set the local copy", () => {
  expect(parseLogOptions(driver("syslog", "cache-disabled=true"))).toBeNull();
  expect(parseLogOptions(driver("syslog", "cache-max-size=1k cache-max-file=2"))).toMatchObject({
    maxSizeBytes: 1_000,
    maxFiles: 2,
  });
});

test.each([
  ["syslog", "", true],
  ["", "syslog-address=udp://a", true],
  ["", "tag=a", false],
  ["journald", "", false],
])("the driver %j with %j forwards logs: %s", (name, options, expected) => {
  expect(forwardsLogs(driver(name, options))).toBe(expected);
});
