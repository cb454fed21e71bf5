import { describe, expect, test } from "vitest";
import type { Container } from "../../model/container.ts";
import { aUserContainer } from "../testing/fake-containers.ts";
import { aFakeState, now } from "../testing/fake-state.ts";
import { writeContainer, writeContainerSummary } from "./container.ts";
import { readCreateRequest } from "./create-container.ts";

const ids = new Map([["host", "h1"]]);
const machine = { cpus: 2, cgroupVersion: "1" } as const;
/** Builds a container from a request body, as the engine would. */
function buildContainer(body: object, overrides: Partial<Container> = {}): Container {
  const { request } = readCreateRequest({ Image: "busybox", ...body }, machine);
  const { spec, host, limits } = request;
  const [some] = aFakeState().containers;
  if (some === undefined) throw new Error("the world has a container");
  return aUserContainer(some, {
    spec,
    limits,
    host,
    entrypoint: spec.command,
    args: spec.args,
    capabilityAdd: spec.capabilityAdd,
    mounts: spec.mounts.map((mount) => ({
      ...mount,
      source: mount.source ?? (mount.kind === "volume" ? "f".repeat(64) : null),
      isAnonymous: mount.kind === "volume" && mount.source === null,
      hostPath: mount.kind === "volume" ? "/volumes/v/_data" : null,
    })),
    ...overrides,
  });
}
interface Inspected {
  readonly Config: Readonly<Record<string, unknown>>;
  readonly HostConfig: Readonly<Record<string, unknown>>;
  readonly NetworkSettings: { readonly Networks: object; readonly Ports: object };
  readonly Mounts: readonly object[];
  readonly State: object;
}
const inspect = (container: Container) =>
  writeContainer(container, "overlay2", [], ids) as Inspected;

const HostConfig = {
  Binds: ["/srv:/srv:ro", "data:/data"],
  Mounts: [{ Type: "tmpfs", Target: "/u", TmpfsOptions: { SizeBytes: 5 } }],
  Tmpfs: { "/t": "size=1m,exec" },
  PortBindings: {
    "80/tcp": [{ HostIp: "", HostPort: "8080" }],
    "53/udp": [{ HostIp: "127.0.0.1", HostPort: "" }],
  },
  RestartPolicy: { Name: "on-failure", MaximumRetryCount: 2 },
  ExtraHosts: ["h:1.2.3.4"],
  CapAdd: ["NET_ADMIN"],
  SecurityOpt: ["no-new-privileges"],
  Memory: 64 << 20,
  CpuShares: 512,
  ShmSize: 8 << 20,
  Devices: [{ PathOnHost: "/dev/null", PathInContainer: "/dev/x", CgroupPermissions: "r" }],
  Ulimits: [{ Name: "nofile", Hard: 20, Soft: 10 }],
  Links: ["db"],
  Annotations: { a: "b" },
};

describe("a standalone container", () => {
  test("reports its masked paths, and only the stop settings that were set explicitly", () => {
    const usual = inspect(buildContainer({}, { stopSignal: "SIGTERM" }));
    expect(usual.HostConfig["MaskedPaths"]).toContain("/proc/kcore");
    expect(usual.HostConfig["ReadonlyPaths"]).toContain("/proc/sys");
    expect(Object.keys(usual.Config)).not.toContain("StopSignal");
    expect(Object.keys(usual.Config)).not.toContain("StopTimeout");
    const all = inspect(
      buildContainer({ HostConfig: { Privileged: true } }, { stopSignal: "SIGQUIT" }),
    );
    expect(all.HostConfig).toMatchObject({ MaskedPaths: null, ReadonlyPaths: null });
    expect(all.Config["StopSignal"]).toBe("SIGQUIT");
    const own = inspect(buildContainer({ StopTimeout: 3, HostConfig: { MaskedPaths: [] } }));
    expect(own).toMatchObject({ Config: { StopTimeout: 10 }, HostConfig: { MaskedPaths: [] } });
  });

  test("reports its host configuration as requested", () => {
    const written = inspect(buildContainer({ HostConfig, Volumes: { "/anonymous": {} } }));
    const { Links: _, ...expected } = HostConfig;
    expect(written.HostConfig).toMatchObject({
      ...expected,
      NetworkMode: "bridge",
      Links: ["/db:/c1/db"],
      MemorySwap: 128 << 20,
      PidsLimit: null,
    });
    expect(written.Config["Volumes"]).toEqual({ "/anonymous": {} });
    expect(written.Mounts).toMatchObject([
      { Type: "bind", Source: "/srv", Mode: "ro", RW: false, Propagation: "rprivate" },
      { Type: "volume", Name: "data", Driver: "local", Mode: "z" },
      { Type: "tmpfs", Destination: "/u" },
      { Type: "volume", Destination: "/anonymous", Mode: "" },
    ]);
  });

  test("can be recreated from its inspect output", () => {
    const first = buildContainer({ HostConfig, Cmd: ["a", "b c"], ExposedPorts: { "81/tcp": {} } });
    const { Config, HostConfig: host } = inspect(first);
    const again = readCreateRequest(
      { ...Config, HostConfig: { ...host, Links: ["db"] } },
      machine,
    ).request;
    expect(again.host.ports).toEqual(first.host?.ports);
    expect(again.host.binds).toEqual(first.host?.binds);
    expect(again.host.endpoints).toEqual(first.host?.endpoints);
    expect(again.spec.args).toEqual(["a", "b c"]);
    expect(again.spec.mounts.toSorted((a, b) => (a.target < b.target ? -1 : 1))).toEqual(
      first.spec.mounts.toSorted((a, b) => (a.target < b.target ? -1 : 1)),
    );
  });

  const published = {
    name: "",
    protocol: "tcp",
    target: 80,
    published: 8080,
    mode: "host",
    hostAddress: "127.0.0.1",
  } as const;
  test("lists its published and exposed ports while it is running", () => {
    const running = buildContainer(
      { ExposedPorts: { "80/tcp": {}, "81/udp": {} } },
      { state: "running", ports: [published] },
    );
    expect(inspect(running).NetworkSettings.Ports).toEqual({
      "80/tcp": [{ HostIp: "127.0.0.1", HostPort: "8080" }],
      "81/udp": null,
    });
    expect(writeContainerSummary(running, now, ids)).toMatchObject({
      Ports: [
        { IP: "127.0.0.1", PrivatePort: 80, PublicPort: 8080, Type: "tcp" },
        { PrivatePort: 81, Type: "udp" },
      ],
    });
    expect(inspect({ ...running, state: "exited" }).NetworkSettings.Ports).toEqual({});
  });

  test("lists its networks before it has started", () => {
    const host = { NetworkMode: "front" };
    const endpoints = { front: { Aliases: ["www"], IPAMConfig: { IPv4Address: "10.1.0.5" } } };
    const created = buildContainer({
      HostConfig: host,
      NetworkingConfig: { EndpointsConfig: endpoints },
    });
    expect(inspect(created).NetworkSettings.Networks).toMatchObject({
      front: { IPAddress: "", Aliases: ["www"], IPAMConfig: { IPv4Address: "10.1.0.5" } },
    });
    const none = buildContainer({ HostConfig: { NetworkMode: "none" } });
    expect(Object.keys(inspect(none).NetworkSettings.Networks)).toEqual(["none"]);
  });

  test("is reported as restarting while it waits for a restart", () => {
    const restarting = buildContainer(
      {},
      {
        state: "exited",
        restarting: true,
        restartCount: 3,
        exitCode: 1,
        finishedAt: (now - 3_000) as typeof now,
      },
    );
    expect(inspect(restarting)).toMatchObject({
      RestartCount: 3,
      State: { Status: "restarting", Running: true, Restarting: true, Pid: 0, ExitCode: 1 },
    });
    expect(writeContainerSummary(restarting, now, ids)).toMatchObject({
      State: "restarting",
      Status: "Restarting (1) 3 seconds ago",
    });
  });
});
