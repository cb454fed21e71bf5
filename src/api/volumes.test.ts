// Tests that volumes are listed, pruned and validated as in dockerd. Sends requests to a server
// whose backend has two volumes.
import { afterEach, beforeEach, expect, test } from "vitest";
import { aMount } from "../model/testing/rows.ts";
import { serve, type TestServer } from "./testing/serve.ts";

let served: TestServer;
beforeEach(async () => {
  served = await serve();
});
afterEach(() => served.close());

test("lists volumes according to Docker's filters", async () => {
  const mount = aMount({ kind: "volume", source: "data", target: "/d" });
  const [first] = served.state.containers;
  if (first === undefined) throw new Error("the world has a container");
  served.state.containers = [
    {
      ...first,
      spec: { ...first.spec, mounts: [mount] },
      mounts: [{ ...mount, isAnonymous: false, hostPath: "/v/data/_data" }],
    },
  ];
  const names = async (filters: object) => {
    const query = encodeURIComponent(JSON.stringify(filters));
    const answer = await served.call("GET", `/volumes?filters=${query}`);
    return (answer.json() as { Volumes: { Name: string }[] }).Volumes.map(({ Name }) => Name);
  };
  expect(await names({ dangling: ["false"] })).toEqual(["data"]);
  expect(await names({ dangling: { true: true } })).toEqual(["e".repeat(64)]);
  expect(await names({ label: ["a=b"] })).toEqual(["data"]);
  expect(await names({ name: ["at"], driver: ["local"] })).toEqual(["data"]);
  expect(await names({ driver: ["nfs"] })).toEqual([]);
  const container = (await served.call("GET", `/containers/${first.id}/json`)).json();
  expect((container as { Mounts: object[] }).Mounts).toEqual([
    {
      Type: "volume",
      Name: "data",
      Driver: "local",
      Source: "/v/data/_data",
      Destination: "/d",
      Mode: "z",
      RW: true,
      Propagation: "",
    },
  ]);
});

test("volume prune removes anonymous volumes by default, and all volumes on request", async () => {
  const prune = async (filters: object) => {
    const query = encodeURIComponent(JSON.stringify(filters));
    return (await served.call("POST", `/volumes/prune?filters=${query}`)).json();
  };
  const anonymous = "e".repeat(64);
  expect(await prune({})).toEqual({ VolumesDeleted: [anonymous], SpaceReclaimed: 5 });
  expect(await prune({ all: ["true"] })).toMatchObject({ VolumesDeleted: ["data", anonymous] });
  expect(await prune({ all: ["1"], "label!": ["a"] })).toMatchObject({
    VolumesDeleted: [anonymous],
  });
});

test.each([
  [{ Name: "x" }, 400, "volume name is too short"],
  [{ Name: "a/b" }, 400, "includes invalid characters for a local volume name"],
  [{ Name: "ab", Driver: "nope" }, 404, 'plugin "nope" not found'],
  [{ Name: "ab", DriverOpts: { nonsense: "1" } }, 400, 'invalid option: "nonsense"'],
  [{ Name: "ab", DriverOpts: { type: "nfs" } }, 400, 'missing required option: "device"'],
  [{ Name: "ab", DriverOpts: { size: "1g" } }, 400, "no quota support"],
])("rejects the volume %o: %s %s", async (body, status, words) => {
  const answer = await served.call("POST", "/volumes/create", body);
  expect(answer.status).toBe(status);
  expect((answer.json() as { message: string }).message).toContain(words);
});
