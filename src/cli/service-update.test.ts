/**
 * Checks the flags whose mistakes cause outages, and the intended differences from the Docker CLI.
 * conformance/service-flags compares all flags with Docker.
 */
import { expect, it } from "vitest";
import type { ServiceSpecJson } from "../specs/engine-types.ts";
import { FixtureEngine } from "./testing/fixture-engine.ts";

const port = (published: number, target: number, protocol: string) => ({
  Protocol: protocol,
  TargetPort: target,
  PublishedPort: published,
  PublishMode: "ingress",
});
const existing: ServiceSpecJson = {
  Labels: {},
  TaskTemplate: {
    ContainerSpec: {
      Image: "busybox",
      Env: ["FROM_IMAGE", "A=1"],
      Mounts: [
        { Type: "volume", Source: "z", Target: "/data" },
        { Type: "volume", Source: "a", Target: "/other" },
      ],
    },
    ForceUpdate: 0,
  },
  Mode: { ReplicatedJob: { MaxConcurrent: 1, TotalCompletions: 1 } },
  EndpointSpec: { Ports: [port(8080, 80, "tcp"), port(53, 53, "tcp"), port(53, 53, "udp")] },
};

async function update(flags: string): Promise<ServiceSpecJson | string> {
  const engine = await FixtureEngine.open({
    "GET /services/web": { json: { ID: "id", Version: { Index: 1 }, Spec: existing } },
    "GET /distribution/busybox:2/json": { json: { Descriptor: { digest: "sha256:ab" } } },
    "POST /services/id/update": { json: {} },
  });
  try {
    const { code, err } = await engine.run("service", "update", ...`-d ${flags} web`.split(" "));
    return code === 0 ? (engine.requests.at(-1)?.body as ServiceSpecJson) : err;
  } finally {
    await engine.close();
  }
}

it.for([
  ["--publish-add 8081:80", "53/tcp 53/udp 8080/tcp 8081/tcp"],
  ["--publish-rm 53/udp", "53/tcp 8080/tcp"],
  ["--publish-rm 8080:80", "53/tcp 53/udp"],
  ["--publish-rm target=80,mode=host", "53/tcp 53/udp 8080/tcp"],
  ["--publish-rm 80 --publish-add 8080:80", "53/tcp 53/udp 8080/tcp"],
  ["--publish-add 81:81 --publish-add 81:81", "53/tcp 53/udp 8080/tcp 81/tcp"],
] as const)("%s leaves %s open", async ([flags, expected]) => {
  const { EndpointSpec } = (await update(flags)) as ServiceSpecJson;
  const open = EndpointSpec?.Ports?.map((one) => `${one.PublishedPort}/${one.Protocol}`);
  expect(open?.join(" ")).toBe(expected);
});

it("an update changes only the fields that its flags name", async () => {
  expect(await update("--label-add a=b")).toEqual({ ...existing, Labels: { a: "b" } });
});

it.for([
  ["--image busybox:2", { Image: "busybox:2@sha256:ab" }],
  ["--image busybox:2 --no-resolve-image", { Image: "busybox:2" }],
  ["--image busybox:3", { Image: "busybox:3" }],
  ["--env-add A=2", { Env: ["FROM_IMAGE", "A=2"] }],
  ["--health-start-interval 1s", { Healthcheck: { StartInterval: 1e9 } }],
  [
    "--mount-rm /data --mount-add src=new,dst=/data",
    { Mounts: [{ Source: "a" }, { Source: "new" }] },
  ],
] as const)("%s sets %j", async ([flags, ContainerSpec]) => {
  expect(await update(flags)).toMatchObject({ TaskTemplate: { ContainerSpec } });
});

it.for([
  ["", "busybox:2@sha256:ab"],
  [" --no-resolve-image", "busybox:2"],
] as const)("a new release step%s has the image %s", async ([flag, image]) => {
  expect(await update(`--label-add shoal.pre_start=[{"image":"busybox:2"}]${flag}`)).toMatchObject({
    Labels: { "shoal.pre_start": JSON.stringify([{ image }]) },
  });
});

it("--replicas and --max-concurrent change a replicated job", async () => {
  expect(await update("--replicas 6 --max-concurrent 2")).toMatchObject({
    Mode: { ReplicatedJob: { MaxConcurrent: 2, TotalCompletions: 6 } },
  });
});

it.for([
  ["--log-opt max-size=1m", "--log-opt has no effect without --log-driver"],
  ["--network-add name=web,ip=10.0.0.9", "ip applies only to containers"],
] as const)("%s is refused instead of ignored", async ([flags, message]) => {
  expect(await update(flags)).toContain(message);
});
