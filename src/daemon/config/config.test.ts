/**
 * Table-driven tests that flags and configuration keys mean the same as in dockerd, and that errors
 * name the invalid setting. Also covers the file encodings that editors produce.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type Config, parseConfig } from "./config.ts";

let folder = "";
beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), "shoal-config-"));
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

function withFile(content: string | Uint8Array, ...args: string[]): Config {
  const path = join(folder, "daemon.json");
  writeFileSync(path, content);
  return config("--config-file", path, ...args);
}
function config(...args: string[]): Config {
  const parsed = parseConfig(args);
  if (typeof parsed === "string") throw new Error(`only ${parsed} was asked`);
  return parsed;
}

test("uses dockerd's defaults with Shoal's paths", () => {
  expect(withFile("")).toMatchObject({
    dataRoot: "/var/lib/shoal",
    execRoot: "/run/shoal",
    hosts: [{ kind: "unix", path: "/run/shoal/shoal.sock" }],
    tls: null,
    socketGroup: "docker",
    nodeName: null,
    logLevel: "info",
    logDriver: { name: "json-file", options: {} },
    registryMirrors: [],
    insecureRegistries: [],
    maxConcurrentDownloads: 3,
    shutdownTimeoutMs: 15_000,
  });
});

test("configuration keys and flags are equivalent", () => {
  const file = {
    hosts: ["unix:///a/b.sock", "tcp://127.0.0.1:2375"],
    tls: false,
    "data-root": "/d",
    "exec-root": "/e",
    labels: ["a=b", "c="],
    debug: true,
    pidfile: "/p",
    "log-driver": "json-file",
    "metrics-addr": "127.0.0.1:9323",
    "log-opts": { "max-size": "10m", "max-file": 3 },
    "registry-mirrors": ["https://mirror.example"],
    "insecure-registries": ["10.0.0.0/8", "registry.example:5000"],
    "max-concurrent-downloads": 5,
    "default-address-pools": [{ base: "172.30.0.0/16", size: 24 }],
    "node-generic-resources": ["gpu=a", "gpu=b", "ssd=2"],
    "shutdown-timeout": 20,
    "default-ulimits": { nofile: { Name: "nofile", Soft: 10, Hard: 20 } },
    init: true,
    "live-restore": true,
  };
  const flags = [
    ...["-H", "unix:///a/b.sock", "--host=tcp://127.0.0.1:2375", "--tls=false"],
    ...["--data-root", "/d", "--exec-root=/e", "--label", "a=b", "--label", "c=", "-D", "-p/p"],
    ...["--log-driver", "json-file", "--log-opt", "max-size=10m", "--log-opt=max-file=3"],
    ...["--metrics-addr", "127.0.0.1:9323"],
    ...["--registry-mirror", "https://mirror.example", "--insecure-registry", "10.0.0.0/8"],
    ...["--insecure-registry", "registry.example:5000", "--max-concurrent-downloads", "5"],
    ...["--default-address-pool", "base=172.30.0.0/16,size=24", "--shutdown-timeout=20"],
    ...["--node-generic-resource", "gpu=a", "--node-generic-resource", "gpu=b"],
    ...["--node-generic-resource", "ssd=2", "--live-restore"],
    ...["--default-ulimit", "nofile=10:20", "--init"],
  ];
  const fromFile = withFile(JSON.stringify(file));
  expect(fromFile).toEqual(withFile("{}", ...flags));
  expect(fromFile).toMatchObject({
    hosts: [
      { kind: "unix", path: "/a/b.sock" },
      { kind: "tcp", host: "127.0.0.1", port: 2375 },
    ],
    logLevel: "debug",
    logDriver: { options: { "max-size": "10m", "max-file": "3" } },
    containerDefaults: { ulimits: [{ name: "nofile", soft: 10, hard: 20 }], init: true },
    registryMirrors: ["https://mirror.example/"],
    defaultAddressPools: [{ base: "172.30.0.0/16", size: 24 }],
    genericResources: [
      { kind: "gpu", value: null, name: "a" },
      { kind: "gpu", value: null, name: "b" },
      { kind: "ssd", value: 2, name: null },
    ],
  });
});

describe("a file with a byte order mark", () => {
  const text = '{\r\n  "labels": ["ort=Köln"]\r\n}\r\n';
  const swapped = Buffer.from(`\ufeff${text}`, "utf16le").swap16();
  test.each([
    ["UTF-8", Buffer.from(text)],
    ["UTF-8 with a byte-order mark", Buffer.from(`\ufeff${text}`)],
    ["UTF-16", Buffer.from(`\ufeff${text}`, "utf16le")],
    ["UTF-16, big-endian", swapped],
  ])("%s", (_name, bytes) => expect(withFile(bytes).labels).toEqual(["ort=Köln"]));
  test("rejects such an encoding without a byte order mark", () =>
    expect(() => withFile(Buffer.from(text, "latin1"))).toThrow(
      "it is not UTF-8: save it as UTF-8",
    ));
});

test.each([
  ['{\n  // mirrors\n  "debug": true\n}', "line 2 is not valid JSON: comments are not allowed"],
  ['{"debug": true\n # no\n}', "line 2 is not valid JSON: comments are not allowed"],
  ['{\n"debug": true,\n}', "line 3 is not valid JSON: trailing comma before }"],
  ['{"labels": ["a=b",\r\n]}', "line 2 is not valid JSON: trailing comma before ]"],
  ['{\n"debug": true\n"tls": false}', 'line 3 is not valid JSON: a comma is missing before "tls"'],
  ['{"debug" true}', "line 1 is not valid JSON: a colon is missing before true"],
  ["{\n“debug”: true}", "line 2 is not valid JSON: strings must use plain double quotes, not “"],
  ["{'debug': true}", "line 1 is not valid JSON: strings must use plain double quotes, not '"],
  ["{debug: true}", "line 1 is not valid JSON: debug is not expected here"],
  ['{"group": "dock\ner"}', "line 1 is not valid JSON: unterminated string"],
  ['{"debug": True}', "line 1 is not valid JSON: True is not expected here"],
  ['{\n"debug": true', "line 2 is not valid JSON: unexpected end of file"],
  ['{"debug": true}\n}', "line 2 is not valid JSON: } is not expected here"],
  ["[]", "it must contain an object"],
  ['{"debug": "true"}', 'debug must be true or false, not "true"'],
  ['{"hosts": "unix:///a"}', 'hosts must be a list of strings: ["…"], not "unix:///a"'],
  ['{"max-concurrent-downloads": -1}', "must be a non-negative integer, not -1"],
  [
    '{"bipp": "10.0.0.1/24", "debug": true, "mirrors": []}',
    "the following directives don't match any configuration option: bipp, mirrors",
  ],
  ['{"storage-driver": "other"}', '"storage-driver": other is not supported, only overlay2'],
])("rejects the file %j", (content, message) => {
  expect(() => withFile(content)).toThrow(message);
  expect(() => withFile(content)).toThrow(
    `unable to configure shoald with file ${join(folder, "daemon.json")}: `,
  );
});

test("rejects a setting in both the flags and the file with dockerd's message", () => {
  expect(() => withFile('{"labels": ["a=b"], "debug": false}', "--label", "c=d", "-D")).toThrow(
    "the following directives are specified both as a flag and in the configuration file: labels: (from flag: [c=d], from file: [a=b]), debug: (from flag: true, from file: false)",
  );
});

test("an explicitly specified file must exist", () => {
  const path = join(folder, "none.json");
  expect(() => config("--config-file", path)).toThrow(`with file ${path}: no such file`);
});

const certificates = ["--tlscacert=a", "--tlscert=b", "--tlskey=c"];
test.each([
  [["--colour"], "unknown flag: --colour"],
  [["-x"], "unknown flag: -x"],
  [["start"], 'shoald takes no arguments: "start"'],
  [["--label"], "flag needs an argument: --label"],
  [["--debug=maybe"], 'invalid argument "maybe" for --debug'],
  [["--label", "x"], 'invalid label "x": KEY=VALUE'],
  [["--label", "x=1", "--label", "x=2"], "conflict labels for x=2 and x=1"],
  [["-H", "fd://7"], 'invalid host "fd://7": unix:///PATH, tcp://ADDRESS:PORT or fd://'],
  [["-H", "tcp://0.0.0.0:2375"], "a tcp host needs --tlscacert, --tlscert and --tlskey"],
  [["-H", "tcp://0.0.0.0:2375", "--tls=false"], "would give root access on this host to anyone"],
  [["-H", "tcp://:2375", "--tls=false"], "would give root access on this host to anyone"],
  [["-H", "tcp://[::]:2375", "--tls=false"], "tcp://[::]:2375 without TLS would give root access"],
  [["-H", "tcp://[name]:2375"], "invalid host"],
  [["-H", "tcp://::1:2375"], "invalid host"],
  [["-H", "name"], "invalid host"],
  [["--default-address-pool", "base=fd00::/56,size=48"], "prefix length and 126"],
  [["--tls=false", ...certificates], "tls: false contradicts"],
  [["--tlsverify=false", ...certificates], "tlsverify: false is not supported"],
  [["--slowdown", "31"], "use a factor from 1 to 30"],
  [["--log-driver", "awslogs"], 'invalid log-driver "awslogs"'],
  [["--log-opt", "colour=red"], "unknown log opt 'colour' for json-file log driver"],
  [["--registry-mirror", "mirror:5000"], 'no scheme specified for "mirror:5000"'],
  [["--registry-mirror", "ftp://m"], 'unsupported scheme "ftp"'],
  [["--registry-mirror", "https://u:p@m"], "username/password not allowed in URI of m"],
  [["--insecure-registry", "http://m"], 'invalid insecure-registry "http://m"'],
  [["--registry", "5000"], 'invalid registry "5000": ADDRESS:PORT'],
  [["--registry-htpasswd", "a"], "the registry- settings need --registry ADDRESS:PORT"],
  [["--registry", ":5000", "--registry-tlskey", "a"], "--registry-tlskey together"],
  [["--default-address-pool", "base=10.0.0.0/16,size=8"], "size must be between the base's prefix"],
  [["--node-generic-resource", "gpu"], "incorrect term gpu, missing '='"],
  [["--node-generic-resource", "gpu=0"], "cannot ask for 0 resource gpu"],
  [["--node-generic-resource", "gpu=a,gpu=2"], "mixed discrete and named resources"],
  [["--node-generic-resource", "gpu=a,gpu=a"], "gpu is given twice"],
])("rejects the flags %j", (args, message) => {
  expect(() => withFile("{}", ...args)).toThrow(message);
});

test("TCP hosts use TLS with the three files, or plain HTTP on loopback if requested", () => {
  expect(withFile("{}", "-H", "tcp://:2376", "--tlsverify", ...certificates)).toMatchObject({
    hosts: [{ host: "0.0.0.0", port: 2376 }],
    tls: { ca: "a", cert: "b", key: "c" },
  });
  expect(withFile("{}", "-H", "tcp://127.0.0.1:2375", "--tls=false").tls).toBeNull();
});

test("settings accept their IPv6 forms", () => {
  const pools = [{ base: "fd12:3456:789a:100::/56", size: 64 }];
  const file = {
    hosts: ["tcp://[::1]:2375", "tcp://[::1]", "tcp://127.0.0.1"],
    tls: false,
    "default-address-pools": pools,
    "insecure-registries": ["fd00::/8", "[fd00::1]:5000"],
    "registry-mirrors": ["https://[fd00::1]:5000"],
    "metrics-addr": "[::1]:9323",
    dns: ["fd00::53"],
  };
  expect(withFile(JSON.stringify(file))).toMatchObject({
    hosts: ["::1", "::1", "127.0.0.1"].map((host) => ({ host, port: 2375 })),
    defaultAddressPools: pools,
    insecureRegistries: file["insecure-registries"],
    metrics: { host: "::1" },
  });
});

test("help and version take precedence over all other well-formed arguments", () => {
  expect(parseConfig(["--help"])).toBe("help");
  expect(parseConfig(["-v", "--config-file=/none"])).toBe("version");
});

test.each([["-H=tcp://127.0.0.1:2375"], ["-Htcp://127.0.0.1:2375"], ["-H=127.0.0.1:2375"]])(
  "%s specifies a TCP address",
  (flag) => {
    expect(withFile("{}", flag, "--tls=false", "-D=false")).toMatchObject({
      hosts: [{ kind: "tcp", host: "127.0.0.1", port: 2375 }],
      logLevel: "info",
    });
  },
);
