import { describe, expect, test } from "vitest";
import { applyChanges } from "./changes.ts";
import { emptyImageConfig, parseConfig, platformProblem, writeConfig } from "./config.ts";
import { archivePath, parseDockerManifest, parseIndex, parseOciManifest } from "./manifest.ts";
import { familiarName, familiarReference, parseReference, withDefaultTag } from "./reference.ts";

const digest = `sha256:${"a".repeat(64)}`;
const bytes = (value: unknown) => new TextEncoder().encode(JSON.stringify(value));

describe("references", () => {
  test.each([
    ["busybox", "docker.io", "library/busybox", "busybox:latest"],
    ["busybox:1.36", "docker.io", "library/busybox", "busybox:1.36"],
    ["docker.io/library/busybox", "docker.io", "library/busybox", "busybox:latest"],
    ["index.docker.io/a/b", "docker.io", "a/b", "a/b:latest"],
    ["a/b", "docker.io", "a/b", "a/b:latest"],
    ["localhost/a", "localhost", "a", "localhost/a:latest"],
    ["host:5000/a/b:T_1", "host:5000", "a/b", "host:5000/a/b:T_1"],
    ["Host/a", "Host", "a", "Host/a:latest"],
    ["[::1]:5000/a", "[::1]:5000", "a", "[::1]:5000/a:latest"],
    ["[2001:db8::1]/a:1", "[2001:db8::1]", "a", "[2001:db8::1]/a:1"],
    [`a@${digest}`, "docker.io", "library/a", `a@${digest}`],
    [`a:1@${digest}`, "docker.io", "library/a", `a:1@${digest}`],
    ["a__b/c-d.e", "docker.io", "a__b/c-d.e", "a__b/c-d.e:latest"],
  ])("%s", (text, domain, path, short) => {
    const parsed = parseReference(text);
    expect(parsed).toMatchObject({ domain, path });
    expect(familiarReference(withDefaultTag(parsed))).toBe(short);
    expect(parseReference(familiarReference(parsed))).toEqual(parsed);
    expect(familiarName(parsed)).not.toContain("@");
  });

  test.each([
    ["", "invalid reference format"],
    [":tag", "invalid reference format"],
    ["a b", "invalid reference format"],
    ["-a", "invalid reference format"],
    ["a//b", "invalid reference format"],
    ["a:", "invalid reference format"],
    [`a:${"t".repeat(129)}`, "invalid reference format"],
    ["a@sha256:1", "invalid reference format"],
    ["a/B", "invalid reference format: repository name (a/B) must be lowercase"],
    ["Busybox", "invalid reference format: repository name (library/Busybox) must be lowercase"],
    ["a".repeat(260), "repository name must not be more than 255 characters"],
    [
      "a".repeat(64),
      `invalid repository name (${"a".repeat(64)}), cannot specify 64-byte hexadecimal strings`,
    ],
  ])("rejects %j", (text, message) => {
    expect(() => parseReference(text)).toThrow(message);
  });
});

describe("configurations", () => {
  test("round-trips a configuration", () => {
    const file = parseConfig(
      bytes({
        os: "linux",
        architecture: "amd64",
        created: "2024-01-02T03:04:05.000Z",
        config: {
          Env: ["A=1"],
          Cmd: ["sh"],
          Entrypoint: null,
          Labels: { a: "b" },
          ExposedPorts: { "80/tcp": {} },
          StopSignal: "SIGQUIT",
        },
        rootfs: { type: "layers", diff_ids: [digest] },
        history: [{ created_by: "COPY", empty_layer: true }],
      }),
      "c",
    );
    expect(file.config).toMatchObject({ command: ["sh"], exposedPorts: ["80/tcp"] });
    expect(parseConfig(writeConfig(file), "c")).toEqual(file);
  });

  test.each([
    ["not json", new TextEncoder().encode("{"), "c is not valid JSON"],
    ["no rootfs", bytes({}), "c: rootfs is missing"],
    ["bad digest", bytes({ rootfs: { diff_ids: ["sha256:1"] } }), "is not a sha256 digest"],
    ["digests that are not a list", bytes({ rootfs: { diff_ids: 1 } }), "is not a list of strings"],
    [
      "too many layers",
      bytes({ rootfs: { diff_ids: Array(200).fill(digest) } }),
      "at most 127 can be mounted",
    ],
  ])("%s", (_name, text, message) => {
    expect(() => parseConfig(text, "c")).toThrow(message);
  });

  test("rejects another architecture with Docker's message", () => {
    const image = { os: "linux", architecture: "arm64", variant: "v8" };
    expect(platformProblem(image, "a:1", "amd64")).toBe(
      "image with reference a:1 was found but its platform (linux/arm64/v8) does not match the specified platform (linux/amd64)",
    );
    expect(platformProblem({ ...image, architecture: "amd64" }, "a:1", "amd64")).toBeNull();
    expect(platformProblem({ ...image, architecture: "" }, "a:1", "amd64")).toBeNull();
  });
});

describe("manifests", () => {
  test("docker-archive", () => {
    const list = [{ Config: "c.json", RepoTags: ["docker.io/library/a"], Layers: ["./l/x.tar"] }];
    expect(parseDockerManifest(bytes(list))).toEqual([
      { config: "c.json", tags: ["a:latest"], layers: ["l/x.tar"] },
    ]);
    expect(() => parseDockerManifest(bytes([]))).toThrow("a list of 1 to");
    expect(() => parseDockerManifest(bytes([{}]))).toThrow("Config is missing");
    expect(() => parseDockerManifest(bytes([{ Config: "../c" }]))).toThrow("leaves the archive");
  });

  test("OCI", () => {
    const item = { mediaType: "m", digest, size: 3 };
    expect(parseIndex(bytes({ manifests: [item] }), "i")[0]).toMatchObject({ digest, size: 3 });
    const broken = { manifests: [{ ...item, size: -1 }] };
    expect(() => parseIndex(bytes(broken), "i")).toThrow("i: manifest 0: size -1 is invalid");
    expect(() => parseOciManifest(bytes({ config: item }), "m")).toThrow("layers are missing");
  });

  test.each(["../a", "/a", "a/../../b", "", "."])(
    "rejects the path %j outside the archive",
    (path) => {
      expect(() => archivePath(path)).toThrow("leaves the archive");
    },
  );
});

const noHealth = {
  test: [],
  intervalNs: 0,
  timeoutNs: 0,
  startPeriodNs: 0,
  startIntervalNs: 0,
  retries: 0,
};

describe("changes", () => {
  test.each([
    ['CMD ["a","b"]', { command: ["a", "b"] }],
    ["CMD a b", { command: ["/bin/sh", "-c", "a b"] }],
    ['entrypoint ["x"]', { entrypoint: ["x"] }],
    ['ENV A=1 B="2 3"', { env: ["A=1", "B=2 3"] }],
    ["ENV A 1 2", { env: ["A=1 2"] }],
    ["LABEL a=b", { labels: { a: "b" } }],
    ["EXPOSE 80 53/udp", { exposedPorts: ["80/tcp", "53/udp"] }],
    ["VOLUME /a /b", { volumes: ["/a", "/b"] }],
    ["WORKDIR a/../b", { workingDir: "/b" }],
    ["USER bob:1", { user: "bob:1" }],
    ["STOPSIGNAL SIGINT", { stopSignal: "SIGINT" }],
    ["ONBUILD RUN make", { onBuild: ["RUN make"] }],
    ["HEALTHCHECK NONE", { health: { ...noHealth, test: ["NONE"] } }],
    [
      "HEALTHCHECK --interval=1m30s --retries=2 CMD curl -f x",
      {
        health: {
          ...noHealth,
          test: ["CMD-SHELL", "curl -f x"],
          intervalNs: 90_000_000_000,
          retries: 2,
        },
      },
    ],
    ['HEALTHCHECK CMD ["a"]', { health: { ...noHealth, test: ["CMD", "a"] } }],
    ['CMD ["true"]\nLABEL a=b', { command: ["true"], labels: { a: "b" } }],
    [
      "ENV A=1\r\n# comment\n\nWORKDIR /w\nUSER \\\n u\n",
      { env: ["A=1"], workingDir: "/w", user: "u" },
    ],
  ])("%s", (text, want) => {
    expect(applyChanges(emptyImageConfig, [text])).toEqual({ ...emptyImageConfig, ...want });
  });

  test.each([
    ["USER u\nRUN x", "run is not a valid change command"],
    ["RUN x", "run is not a valid change command"],
    ["USER", "USER requires exactly one argument"],
    ["EXPOSE 99999", "invalid containerPort: 99999"],
    ["ENV =x", "ENV names can not be blank"],
    ['CMD ["a",1]', "arrays must be comprised of strings only"],
    ["ONBUILD FROM x", "FROM isn't allowed as an ONBUILD trigger"],
    ["HEALTHCHECK --often=1s CMD x", "unknown flag: --often"],
    ["HEALTHCHECK --interval=1 CMD x", 'invalid duration "1" of --interval'],
    ["HEALTHCHECK x", 'Unknown type "X" in HEALTHCHECK (try CMD)'],
  ])("rejects %s", (text, message) => {
    expect(() => applyChanges(emptyImageConfig, [text])).toThrow(message);
  });
});
