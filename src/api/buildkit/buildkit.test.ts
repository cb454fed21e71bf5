/**
 * Tests that a BuildKit client receives its image, outputs and errors. Uses a BuildKit protocol
 * client over a real socket, and property tests for the wire format.
 */
import * as fc from "fast-check";
import { afterEach, beforeEach, expect, test } from "vitest";
import { hijack, runClientBuild } from "../testing/build-client.ts";
import { serve, type TestServer } from "../testing/serve.ts";
import { toGoMode, toLinuxMode } from "./file-mode.ts";
import { RpcClient } from "./grpc.ts";
import { decode, type Encodable, encode } from "./protobuf.ts";

let served: TestServer;
beforeEach(async () => {
  served = await serve();
});
afterEach(() => served.close());

const image = `sha256:${"b".repeat(64)}`;
const files = { "a/one": "1\n", Dockerfile: "FROM a\n", large: "x".repeat(300_000) };

test("passes files, options and secrets to the build and returns its steps and image names", async () => {
  const options = { target: "t", "build-arg:A": "1", "label:l": "2", "no-cache": "" };
  const outputs = [{ type: "moby", attributes: { name: "x,y:1" } }];
  const outcome = await runClientBuild(served.socketPath, {
    files,
    options,
    outputs,
    secrets: { pw: "s" },
  });
  expect(outcome).toMatchObject({ error: null, values: { "containerimage.digest": image } });
  expect(outcome.lines).toEqual([
    "[1/1] COPY . /",
    "copied",
    "[1/1] COPY . / DONE",
    "exporting to image",
    ...["exporting layers", "exporting layers done"],
    ...[`writing image ${image}`, `writing image ${image} done`],
    ...["naming to docker.io/library/x", "naming to docker.io/library/x done"],
    ...["naming to docker.io/library/y:1", "naming to docker.io/library/y:1 done"],
    "exporting to image DONE",
  ]);
  expect(served.state.calls).toEqual([
    {
      name: "builds.lent",
      value: {
        names: ["Dockerfile 100644", "a 40755", "a/one 100644", "large 100644"],
        args: [["A", "1"]],
        labels: { l: "2" },
        target: "t",
        secret: "s",
      },
    },
    { name: "builds.name", value: "x" },
    { name: "builds.name", value: "y:1" },
  ]);
});

test.each([false, true])(
  "writes an output to the client's file (session tunneled in a call: %j)",
  async (tunnelsSession) => {
    const outputs = [{ type: "tar", attributes: {} }];
    const { received } = await runClientBuild(served.socketPath, {
      files,
      outputs,
      tunnelsSession,
    });
    expect(received.toString()).toBe(files.Dockerfile + files["a/one"] + files.large);
  },
);

test("pushes a registry cache under its own reference", async () => {
  const cacheTo = [{ type: "registry", attributes: { ref: "reg:5000/x:cache", mode: "max" } }];
  const { error } = await runClientBuild(served.socketPath, { files, cacheTo });
  expect(error).toBeNull();
  expect(served.state.calls.slice(-2)).toMatchObject([
    { name: "builds.name", value: "reg:5000/x:cache" },
    { name: "registry.push", value: { name: "reg:5000/x", tag: "cache" } },
  ]);
});

test("a build error includes the Dockerfile lines that caused it", async () => {
  const options = { filename: "fails" };
  const { error, details, lines } = await runClientBuild(served.socketPath, { files, options });
  expect(error).toBe("exit code: 3");
  expect(lines.at(-1)).toBe("[1/1] COPY . / ERROR: exit code: 3");
  expect(JSON.parse(details[0] ?? "")).toMatchObject({
    info: { filename: "fails" },
    ranges: [{ start: { line: 2 }, end: { line: 2 } }],
  });
});

test.each([
  [{ options: { nonsense: "1" } }, "the build option nonsense=1 is not supported"],
  [{ options: { platform: "linux/a,linux/b" } }, "several platforms at once"],
  [{ options: { "context:a": "oci-layout://x" } }, "type oci-layout is not supported"],
  [{ cacheTo: [{ type: "gha", attributes: {} }] }, "--cache-to type=gha is not supported"],
  [{ outputs: [{ type: "x", attributes: {} }] }, "the output type=x is not supported"],
  [{ outputs: [{ type: "moby", attributes: { y: "1" } }] }, "the output option y=1"],
  [{ outputs: [{ type: "tar", attributes: { load: "true" } }] }, "the output option load=true"],
])("rejects %j with an error that names it", async (build, message) => {
  expect((await runClientBuild(served.socketPath, { files, ...build })).error).toContain(message);
  expect(served.state.calls).toEqual([]);
});

test("the options that Compose 2 and buildx always send are accepted", async () => {
  const attributes = { name: "x", load: "true", push: "false", "registry.insecure": "false" };
  const options = { "attest:provenance": "disabled=true" };
  const outputs = [{ type: "moby", attributes }];
  expect((await runClientBuild(served.socketPath, { files, options, outputs })).error).toBeNull();
});

test("the builder reports its version and cache usage, and prunes its cache on request", async () => {
  const control = new RpcClient(await hijack(served.socketPath, "/grpc"));
  const path = (method: string) => `/moby.buildkit.v1.Control/${method}`;
  const { records } = await control.callUnary(path("ListWorkers"), ["Empty", {}], "Workers");
  expect(records).toMatchObject([
    {
      platforms: [{ os: "linux", architecture: "amd64" }],
      version: { version: expect.stringMatching(/^v\d/) },
    },
  ]);
  const usage = (...filters: string[]) =>
    control.callUnary(path("DiskUsage"), ["UsageRequest", { filters }], "Usage");
  expect((await usage()).records).toMatchObject([{ size: 7, uses: 2, description: "RUN true" }]);
  expect((await usage("")).records).toHaveLength(1);
  expect((await usage("id~=ccc,inuse")).records).toHaveLength(1);
  expect((await usage("type==source.local", "private")).records).toEqual([]);
  await expect(usage("nonsense")).rejects.toThrow("unknown filter nonsense");
  const prune = (asked: Encodable<"PruneRequest">) =>
    control.callUnary(path("Prune"), ["PruneRequest", asked], "UsageRecord");
  expect(await prune({ all: true })).toMatchObject({ id: "c".repeat(64), size: 7 });
  await expect(control.callUnary(path("Nothing"), ["Empty", {}], "Empty")).rejects.toMatchObject({
    code: 12,
  });
  control.close();
});

test.each([
  [0o100644, 0o644],
  [0o104755, 0o755 + 2 ** 23],
  [0o041777, 0o777 + 2 ** 31 + 2 ** 20],
  [0o120777, 0o777 + 2 ** 27],
  [0o020666, 0o666 + 2 ** 26 + 2 ** 21],
])("file mode %o corresponds to Go's %o", (mode, goMode) => {
  expect(toGoMode(mode)).toBe(goMode);
  expect(toLinuxMode(goMode)).toBe(mode);
});

test("messages round-trip, and arbitrary bytes are either decoded or rejected", async () => {
  const status = fc.record({
    path: fc.string(),
    mode: fc.nat(2 ** 32 - 1),
    size: fc.maxSafeInteger(),
    link: fc.string(),
  });
  await fc.assert(
    fc.property(
      status,
      fc.uint8Array(),
      fc.dictionary(fc.string(), fc.string()),
      (one, data, map) => {
        const packet = decode("FilePacket", encode("FilePacket", { status: one, data }));
        expect(packet.status).toMatchObject(one);
        expect(Buffer.from(packet.data).equals(data)).toBe(true);
        const { options } = decode("SolveRequest", encode("SolveRequest", { options: map }));
        expect(Object.entries(options)).toEqual(Object.entries(map));
        try {
          decode("SolveRequest", data);
        } catch (error) {
          expect(error).toMatchObject({ name: "ShoalError", code: "invalid" });
        }
      },
    ),
  );
});

test.each<Encodable<"SolveRequest">>([
  { definition: {} },
  { proxyNetwork: true },
  { sourcePolicy: { rules: [Uint8Array.of(8, 1)] } },
])("immediately rejects a solve with %j", async (fields) => {
  const client = new RpcClient(await hijack(served.socketPath, "/grpc"));
  const path = "/moby.buildkit.v1.Control/Solve";
  const solved = client.callUnary(path, ["SolveRequest", { ref: "r", ...fields }], "SolveResponse");
  await expect(solved).rejects.toThrow("is not supported");
  client.close();
});

test("reports to buildx that a remote context has no policy file", async () => {
  const client = new RpcClient(await hijack(served.socketPath, "/grpc"));
  const bridge = "/moby.buildkit.v1.frontend.LLBBridge";
  const headers = { "buildkit-controlapi-buildid": "r" };
  const open = client.callUnary(
    "/moby.buildkit.v1.Control/Solve",
    ["SolveRequest", { ref: "r" }],
    "Empty",
  );
  const source = encode("Operation", { source: { identifier: "git://example.test/a.git" } });
  const asked = { definition: { operations: [source] } };
  const { result } = await client.callUnary(
    `${bridge}/Solve`,
    ["FrontendRequest", asked],
    "FrontendResponse",
    headers,
  );
  const file = { ref: result?.ref?.id ?? "", path: "Dockerfile.rego" };
  const found = client.callUnary(`${bridge}/StatFile`, ["StatFileRequest", file], "Empty", headers);
  await expect(found).rejects.toThrow("Dockerfile.rego not found");
  await client.callUnary(`${bridge}/Return`, ["ReturnRequest", {}], "Empty", headers);
  await open;
  client.close();
});

test.each([
  ["build-arg:BUILDKIT_MULTI_PLATFORM", "1"],
  ["build-arg:BUILDKIT_DOCKERFILE_CHECK", "error=true"],
  ["contextkey", "other"],
])("rejects the option %s=%s with an error that names it", async (name, value) => {
  const { error } = await runClientBuild(served.socketPath, { files, options: { [name]: value } });
  expect(error).toContain(`${name}=${value} is not supported`);
});
