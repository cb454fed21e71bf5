import { describe, expect, test } from "vitest";
import { signalName } from "../lib/signals.ts";
import type { ImageConfig } from "../model/image.ts";
import { withDefaultLog } from "../model/log-options.ts";
import type { ContainerSpec, HealthConfig } from "../model/task.ts";
import { aMount, aTaskSpec } from "../model/testing/rows.ts";
import { emptyImageConfig } from "../specs/image/config.ts";
import {
  hostsFile,
  mergeResolvConf,
  parseResolvConf,
  resolvConfFile,
} from "./containers/etc-files.ts";
import { mergeHealthcheck, nativeHealthcheck } from "./containers/health.ts";
import { parsePs } from "./containers/top.ts";
import { defaultCapabilities, resolveCapabilities } from "./oci/capabilities.ts";
import { buildEnvironment, ociSpec, resolveCommand } from "./oci/spec.ts";
import { findUser } from "./oci/user.ts";
import { parseTimestampNs } from "./rfc3339.ts";

const spec = (over: Partial<ContainerSpec> = {}) => ({ ...aTaskSpec().container, ...over });
const image = (over: Partial<ImageConfig> = {}) => ({
  ...emptyImageConfig,
  command: ["sh"],
  ...over,
});

function made(
  over: Partial<ContainerSpec> = {},
  limits = { nanoCpus: 0, memoryBytes: 0, pids: 0 },
) {
  return ociSpec({
    containerId: "c",
    image: image(),
    spec: spec(over),
    limits,
    user: { uid: 0, gid: 0, additionalGids: [0], home: "/root" },
    hostname: "h",
    openFilesMax: 4096,
    thermalThrottlePaths: ["/heat"],
    initPath: "/core",
    hostNetwork: false,
    cgroupParent: "/shoal",
    etc: { hosts: "/d/hosts", hostname: "/d/hostname", resolvConf: "/d/resolv.conf" },
    files: [],
  });
}

describe("the container's command", () => {
  test.each([
    [["e"], ["c"], [], [], ["e"], ["c"]],
    [["e"], ["c"], [], ["a"], ["e"], ["a"]],
    [["e"], ["c"], ["x"], [], ["x"], []],
    [["e"], ["c"], ["x"], ["a"], ["x"], ["a"]],
    [[], ["c"], [], [], [], ["c"]],
  ])("image %j %j, spec %j %j", (entrypoint, command, own, args, wantEntry, wantArgs) => {
    const result = resolveCommand(image({ entrypoint, command }), { command: own, args });
    expect(result).toEqual({ entrypoint: wantEntry, args: wantArgs });
  });

  test("an empty command is rejected", () => {
    expect(() => resolveCommand(emptyImageConfig, spec())).toThrow("no command specified");
  });

  test("environment: the image overrides the defaults, the spec overrides the image, and a bare name unsets a variable", () => {
    const env = buildEnvironment(
      image({ env: ["PATH=/i", "A=1", "B=1"] }),
      { env: ["B=2", "A"], tty: false },
      "h",
      "/r",
    );
    expect(env).toEqual(["PATH=/i", "HOSTNAME=h", "B=2", "HOME=/r"]);
  });

  test.each([
    ["TERM", "SIGTERM"],
    ["sigquit", "SIGQUIT"],
    ["9", "9"],
    ["SIGRTMIN+3", "SIGRTMIN+3"],
    ["rtmax-30", "SIGRTMAX-30"],
    ["RTMIN", "SIGRTMIN"],
    ["SIGCLD", "SIGCHLD"],
    ["IOT", "SIGABRT"],
  ])("signal %s", (text, want) => {
    expect(signalName(text)).toBe(want);
  });

  test.each(["FOO", "SIG", "", "0", "65", "-9", "RTMIN+31", "RTMIN-1", "SIGSIGTERM"])(
    "rejects the invalid signal %j",
    (text) => {
      expect(() => signalName(text)).toThrow(`invalid signal: ${text}`);
    },
  );
});

describe("the OCI configuration", () => {
  test("sets limits as Docker does", () => {
    const { resources } = made({}, { nanoCpus: 500_000_000, memoryBytes: 1_000, pids: 5 }).linux;
    expect(resources).toEqual({
      memory: { limit: 1_000, reservation: null, swap: 2_000 },
      cpu: { shares: null, quota: 50_000, period: 100_000, cpus: null },
      pids: { limit: 5 },
    });
    expect(made().linux.resources).toEqual({ memory: null, cpu: null, pids: null });
  });

  test("orders mounts: Docker's defaults, the files under /etc, then the user's mounts by depth", () => {
    const bind = aMount({ source: "/s" });
    const tmpfs = aMount({ kind: "tmpfs", source: null });
    const { mounts } = made({
      mounts: [
        { ...tmpfs, target: "/a/b/c", sizeBytes: 1_024, mode: 0o700 },
        { ...bind, target: "/a", readOnly: true },
        { ...bind, target: "/etc/hosts", readOnly: false },
      ],
    });
    const targets = mounts.map((item) => item.destination);
    expect(targets.slice(0, 2)).toEqual(["/proc", "/dev"]);
    expect(targets.indexOf("/a")).toBeLessThan(targets.indexOf("/a/b/c"));
    expect(mounts.filter((item) => item.destination === "/etc/hosts")).toMatchObject([
      { source: "/s" },
    ]);
    expect(mounts.find((item) => item.destination === "/a")?.options).toEqual([
      "rbind",
      "rprivate",
      "rro",
    ]);
    expect(mounts.find((item) => item.destination === "/a/b/c")?.options).toContain("mode=700");
  });

  test("a read-only container cannot write its files under /etc either", () => {
    const optionsOf = (readOnly: boolean) =>
      made({ readOnly })
        .mounts.filter(({ destination }) => destination.startsWith("/etc/"))
        .map(({ options }) => options.includes("ro"));
    expect(optionsOf(false)).toEqual([false, false, false]);
    expect(optionsOf(true)).toEqual([true, true, true]);
  });

  test("privileges and masked paths match Docker's", () => {
    const fourteen =
      "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW SETFCAP SETGID SETPCAP SETUID SYS_CHROOT";
    const wanted = fourteen.split(" ").map((name) => `CAP_${name}`);
    const { process, linux, mounts } = made();
    const { bounding, effective, permitted, inheritable, ambient } = process.capabilities;
    for (const set of [bounding, effective, permitted]) expect(set.toSorted()).toEqual(wanted);
    expect([inheritable, ambient]).toEqual([[], []]);
    const masked = ["/proc/kcore", "/proc/keys", "/proc/interrupts", "/sys/firmware"];
    const powercap = "/sys/devices/virtual/powercap";
    expect(linux.maskedPaths).toEqual(expect.arrayContaining([...masked, powercap, "/heat"]));
    expect(linux.maskedPaths.length).toBeGreaterThanOrEqual(10);
    const readonly = ["bus", "fs", "irq", "sys", "sysrq-trigger"].map((name) => `/proc/${name}`);
    expect(linux.readonlyPaths.toSorted()).toEqual(readonly);
    expect(mounts.find(({ destination }) => destination === "/sys")?.options).toContain("ro");
  });

  test("capabilities", () => {
    expect(made().process.capabilities.bounding).toEqual(defaultCapabilities);
    expect(resolveCapabilities(["net_admin"], ["CAP_CHOWN"])).toContain("CAP_NET_ADMIN");
    expect(resolveCapabilities(["net_admin"], ["CAP_CHOWN"])).not.toContain("CAP_CHOWN");
    expect(resolveCapabilities(["KILL"], ["ALL"])).toEqual(["CAP_KILL"]);
    expect(resolveCapabilities(["ALL"], [])).toHaveLength(41);
    expect(() => resolveCapabilities(["NOPE"], [])).toThrow('invalid capability: "NOPE"');
  });
});

describe("users", () => {
  const files = {
    passwd: "root:x:0:0:r:/root:/bin/sh\nbob:x:7:8:b:/home/bob:/bin/sh\n",
    group: "root:x:0:\nbobs:x:8:\nlog:x:9:root,bob\n",
  };
  test.each([
    ["", [], { uid: 0, gid: 0, additionalGids: [0, 9], home: "/root" }],
    ["bob", [], { uid: 7, gid: 8, additionalGids: [8, 9], home: "/home/bob" }],
    ["7", [], { uid: 7, gid: 8, additionalGids: [8, 9], home: "/home/bob" }],
    ["99", [], { uid: 99, gid: 0, additionalGids: [0], home: "/" }],
    ["bob:log", [], { uid: 7, gid: 9, additionalGids: [9], home: "/home/bob" }],
    ["99:77", ["log"], { uid: 99, gid: 77, additionalGids: [77, 9], home: "/" }],
  ])("%j with %j", (text, groups, want) => {
    expect(findUser(text, groups, files)).toEqual(want);
  });
  test.each([
    ["eve", "unable to find user eve: no matching entries in passwd file"],
    ["bob:eves", "unable to find group eves: no matching entries in group file"],
    ["99999999999", "uids and gids must be in range"],
  ])("%j is refused", (text, message) => {
    expect(() => findUser(text, [], files)).toThrow(message);
  });
  test("numeric IDs work in an image without /etc/passwd and /etc/group", () => {
    expect(findUser("5:6", [], { passwd: null, group: null })).toMatchObject({ uid: 5, gid: 6 });
  });
});

describe("files under /etc", () => {
  test("a networked container uses the embedded resolver, and other containers use the host's name servers", () => {
    const dns = { nameservers: ["9.9.9.9"], search: ["x"], options: [] };
    expect(resolvConfFile(true, dns)).toBe("nameserver 127.0.0.11\nsearch x\noptions ndots:0\n");
    expect(resolvConfFile(false, dns)).toBe("nameserver 9.9.9.9\nsearch x\n");
    expect(parseResolvConf("# c\nnameserver 1.1.1.1 \nsearch a b\n")).toEqual({
      nameservers: ["1.1.1.1"],
      search: ["a", "b"],
      options: [],
    });
  });
  test("hosts", () => {
    const extra = ["1.2.3.4 a b", "host-gateway node", "1.1.1.1 host-gateway"];
    expect(hostsFile("h", ["10.0.0.2"], extra, ["169.254.127.1", "fd00::1"])).toMatch(
      /1\.2\.3\.4\ta b\n169\.254\.127\.1\tnode\nfd00::1\tnode\n1\.1\.1\.1\thost-gateway\n10\.0\.0\.2\th\n$/,
    );
  });
  const own = { nameservers: ["9.9.9.9"], search: ["corp"], options: ["edns0"] };
  test.each([
    [null, own],
    [{ nameservers: [], search: [], options: [] }, own],
    [
      { nameservers: ["1.1.1.1"], search: [], options: [] },
      { ...own, nameservers: ["1.1.1.1"] },
    ],
    [
      { nameservers: [], search: ["x"], options: ["rotate"] },
      { ...own, search: ["x"], options: ["rotate"] },
    ],
    [
      { nameservers: [], search: ["."], options: [] },
      { ...own, search: [] },
    ],
  ])("when %j is requested, the node's settings fill the remaining fields", (asked, want) => {
    expect(mergeResolvConf(asked, own)).toEqual(want);
  });
});

test("timestamps keep their nanoseconds", () => {
  expect(parseTimestampNs("1970-01-01T00:00:01.000000002Z")).toBe(1_000_000_002n);
  expect(parseTimestampNs("1970-01-01T01:00:00+01:00")).toBe(0n);
  expect(parseTimestampNs("yesterday")).toBeNull();
});

test("top returns only the container's processes", () => {
  const output = "UID  PID CMD\nroot  1 init\nroot 20 sleep 300 x\n";
  expect(parsePs(output, [20])).toEqual({
    titles: ["UID", "PID", "CMD"],
    processes: [["root", "20", "sleep 300 x"]],
  });
  const threads = "PID CMD\n1 init\n- -\n20 sleep\n- a\n- b\n30 x\n- c\n";
  expect(parsePs(threads, [20]).processes).toEqual([
    ["20", "sleep"],
    ["-", "a"],
    ["-", "b"],
  ]);
  expect(parsePs("PID \n20 sleep 3\n", [20]).processes).toEqual([["20 sleep 3"]]);
  expect(() => parsePs("CMD\nx", [1])).toThrow("Couldn't find PID field");
});

describe("health checks", () => {
  const check = (over: Partial<HealthConfig> = {}): HealthConfig => ({
    test: [],
    intervalNs: 0,
    timeoutNs: 0,
    startPeriodNs: 0,
    startIntervalNs: 0,
    retries: 0,
    ...over,
  });
  test("a service's values override its image's", () => {
    const ofImage = check({ test: ["CMD", "a"], intervalNs: 5, retries: 2 });
    expect(mergeHealthcheck(null, ofImage)).toEqual(ofImage);
    expect(mergeHealthcheck(check({ intervalNs: 7 }), ofImage)).toEqual({
      ...ofImage,
      intervalNs: 7,
    });
    expect(mergeHealthcheck(check({ test: ["NONE"] }), ofImage)?.test).toEqual(["NONE"]);
    expect(mergeHealthcheck(check({ intervalNs: 7 }), null)).toBeNull();
  });
  test.each([
    [["NONE"], null],
    [["SOMETHING", "x"], null],
    [["CMD"], null],
    [
      ["CMD", "a", "b"],
      ["CMD", "a", "b"],
    ],
    [
      ["CMD-SHELL", "a b"],
      ["CMD", "/bin/sh", "-c", "a b"],
    ],
  ])("%j is executed as %j", (test, want) => {
    expect(nativeHealthcheck(check({ test }))?.test ?? null).toEqual(want);
  });
  test("durations are never rounded down to zero", () => {
    const made = nativeHealthcheck(check({ test: ["CMD", "a"], timeoutNs: 1_000_001 }));
    expect(made).toMatchObject({ timeoutMs: 2, intervalMs: 0 });
  });
});

const sized = { name: "json-file", options: { "max-size": "5m", "max-file": "2" } };
test.each([
  [null, sized, sized],
  [{ name: "", options: { "max-file": "9" } }, sized, { "max-file": "9" }],
  [{ name: "json-file", options: { "max-size": "1m" } }, sized, { "max-size": "1m" }],
  [{ name: "none", options: {} }, sized, { name: "none", options: {} }],
  [null, null, null],
])("log driver %j on a node whose default is %j", (asked, own, want) => {
  const merged =
    want !== null && !("name" in want)
      ? { ...sized, options: { ...sized.options, ...want } }
      : want;
  expect(withDefaultLog({ logDriver: asked }, own)).toEqual({ logDriver: merged });
});
