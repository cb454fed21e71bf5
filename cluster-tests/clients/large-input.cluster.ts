/**
 * Verifies that large or hostile input is either rejected with its limit or handled in
 * proportionate time, while other clients are still served. One manager receives each input at its
 * base size and at ten times that size while it is pinged. LARGE_INPUT_FILES sets the size of the
 * archives.
 */

import { once } from "node:events";
import { createReadStream, createWriteStream } from "node:fs";
import { readdir, readFile, writeFile } from "node:fs/promises";
import { type IncomingMessage, request } from "node:http";
import { join } from "node:path";
import { pipeline } from "node:stream/promises";
import { afterAll, beforeAll, expect, test } from "vitest";
import { runClientBuild } from "../../src/api/testing/build-client.ts";
import { tarEnd, tarFile } from "../../src/io/tar/tar-entry.ts";
import { until } from "../lib/command.ts";
import { LoneNode } from "../lib/lone-node.ts";
import { PingWatch } from "../lib/ping-watch.ts";

/** These two limit CPU time, which the other processes of the host hardly change. */
const busyMsMax = 500;
const refusalCpuMsMax = 1_000;
/** This one detects an event loop that is blocked without computing. */
const pingMsMax = 5_000;
const daemonBytesMax: number = 1024 ** 3;
const archiveFiles = Number(process.env["LARGE_INPUT_FILES"] ?? 2_000);
const dashboard = "http://127.0.0.1:8080";

let node: LoneNode;
let watch: PingWatch;
/** The headers of the dashboard session. */
let session: Readonly<Record<string, string>> = { origin: dashboard };

beforeAll(async () => {
  node = await LoneNode.create("input");
  await node.start("--dashboard", "127.0.0.1:8080");
  watch = new PingWatch(node);
  await node.loadBusybox();
  await node.init();
  await node.docker("create", "--name", `${"a".repeat(60)}-x`, "busybox", "true");
  const { URL: link } = JSON.parse((await node.call("POST", "/shoal/v1/dashboard/link")).text);
  const { headers } = await (await dashboardPost("/sign-in", new URL(link).hash.slice(1)))();
  const cookie = headers["set-cookie"]?.split(";")[0] ?? "";
  session = { ...session, cookie, "shoal-token": headers["shoal-token"] ?? "" };
});
afterAll(async () => {
  await node?.destroy();
});

/** Prepares an input, and returns a function that sends it and returns the end of the response. */
type Input = (size: number) => Promise<() => Promise<string>>;

const lines = (count: number, line: (at: number) => string) =>
  Array.from({ length: count }, (_, at) => `${line(at)}\n`).join("");
const list = <T>(length: number, entry: (at: number) => T) =>
  Array.from({ length }, (_, at) => entry(at));

function call(method: string, path: string, body?: string | Buffer): () => Promise<string> {
  return async () => {
    const { status, text } = await node.call(method, path, body);
    return `${status} ${text.slice(-2_000)}`;
  };
}

/** Prepares a request to the dashboard, which only a process in the node's network namespace can reach. */
async function dashboardPost(path: string, body: string) {
  const file = join(node.folder, "body");
  await writeFile(file, body);
  const program = `
    const options = { method: "POST", headers: ${JSON.stringify(session)} };
    http.request("${dashboard}${path}", options, async (response) => {
      const text = Buffer.concat(await response.toArray()).toString().slice(-2000);
      const headers = { ...response.headers, "set-cookie": response.headers["set-cookie"]?.[0] };
      console.log(JSON.stringify({ headers, outcome: response.statusCode + " " + text }));
    }).end(fs.readFileSync("${file}"))`;
  return async (): Promise<{ headers: Record<string, string>; outcome: string }> =>
    JSON.parse(await node.inside(process.execPath, "-e", program));
}

/** Streams the file `from` to the API, and the response to the file `to`. */
function transfer(method: string, path: string, files: { from?: string; to?: string } = {}) {
  return async () => {
    const outgoing = request({ socketPath: node.socket, method, path });
    if (files.from === undefined) outgoing.end();
    else createReadStream(files.from).pipe(outgoing);
    const [response] = (await once(outgoing, "response")) as [IncomingMessage];
    if (files.to !== undefined) await pipeline(response, createWriteStream(files.to));
    const text = files.to === undefined ? Buffer.concat(await response.toArray()) : "";
    return `${response.statusCode} ${text.toString().slice(-2_000)}`;
  };
}

async function archive(files: Iterable<readonly [string, string]>): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  for (const [name, text] of files) {
    const content = Buffer.from(text);
    for await (const chunk of tarFile(name, content.byteLength, [content])) chunks.push(chunk);
  }
  return Buffer.concat([...chunks, tarEnd()]);
}

const classic =
  (text: (size: number) => string): Input =>
  async (size) =>
    call("POST", "/build", await archive([["Dockerfile", `FROM busybox\n${text(size)}`]]));
const buildKit =
  (text: (size: number) => string): Input =>
  async (size) => {
    const files = { Dockerfile: `FROM busybox\n${text(size)}` };
    return async () => (await runClientBuild(node.socket, { files })).error ?? "built";
  };

let services = 0;
const service =
  (parts: (size: number) => Partial<Record<"container" | "task" | "spec", object>>): Input =>
  async (size) => {
    const { container, task, spec } = parts(size);
    const body = {
      Name: `s${services++}`,
      Mode: { Replicated: { Replicas: 0 } },
      TaskTemplate: { ContainerSpec: { Image: "busybox", ...container }, ...task },
      ...spec,
    };
    return call("POST", "/services/create", JSON.stringify(body));
  };
const variable = (value: (size: number) => string) =>
  service((size) => ({ container: { Env: [`A=${value(size)}`] } }));

const stack =
  (text: (size: number) => string): Input =>
  async (size) => {
    const send = await dashboardPost(
      "/stack",
      JSON.stringify({ name: "s", text: text(size), files: {} }),
    );
    return async () => (await send()).outcome;
  };

const filter =
  (path: string, name: string, pattern: (size: number) => string): Input =>
  async (size) =>
    call(
      "GET",
      `${path}?all=1&filters=${encodeURIComponent(JSON.stringify({ [name]: [pattern(size)] }))}`,
    );

const doubling = (size: number) =>
  `ENV a=xxxxxxxx\n${"ENV a=$a$a\n".repeat(16)}${lines(size, (at) => `ENV b${at}=$a`)}`;
const variables = (size: number) => lines(size, (at) => `ENV a${at}=1`);
const parentheses = variable((size) => `{{${"(".repeat(size)}1${")".repeat(size)}}}`);
const built = /Successfully built/;
const created = /^201 /;
const planned = /^200 /;
const configLimit = "more than 8388608 bytes";
const stepLimit = "at most 5000 instructions";
const depthLimit = "more than 250 levels";
const bodyLimit = "longer than 2097152 bytes";

/**
 * A string matches part of an error, and a regular expression matches a success. A case's second
 * outcome applies at ten times the size.
 */
type Outcome = string | RegExp;
const inputs: readonly (readonly [string, number, Input, Outcome, Outcome])[] = [
  ["copies of a doubled ENV", 300, classic(doubling), configLimit, configLimit],
  ["copies of a doubled ENV, BuildKit", 300, buildKit(doubling), configLimit, configLimit],
  ["ENV lines", 250, classic(variables), built, built],
  ["ENV lines", 1_000, classic(variables), built, stepLimit],
  ["ENV lines", 2_000, buildKit(variables), /^built$/, stepLimit],
  ["ENV lines", 5_000, classic(variables), stepLimit, stepLimit],
  [
    "characters in a line, BuildKit",
    70_000,
    buildKit((size) => `RUN ${"x".repeat(size)}`),
    "size of 65535",
    "size of 65535",
  ],
  ["parentheses in a template", 2_000, parentheses, depthLimit, depthLimit],
  ["parentheses in a template", 8_000, parentheses, depthLimit, depthLimit],
  ["parentheses in a template", 50_000, parentheses, depthLimit, "more than 250000 steps"],
  [
    "actions in a template",
    50_000,
    variable((size) => "{{.Service.Name}}".repeat(size)),
    created,
    bodyLimit,
  ],
  [
    "as a printf width",
    400_000_000,
    variable((size) => `{{printf "%${size}d" 1}}`),
    "more than 65536",
    "more than 65536",
  ],
  [
    "keys in a stack file",
    30_000,
    stack((size) => `services: {a: {image: b}}\nx-map:\n${lines(size, (at) => `  k${at}: 1`)}`),
    planned,
    "more than 1048576 characters",
  ],
  [
    "services with one anchor",
    120,
    stack((size) => `x-a: &a {image: b}\nservices:\n${lines(size, (at) => `  s${at}: *a`)}`),
    planned,
    planned,
  ],
  [
    "levels in a stack file",
    800,
    stack((size) => `x-a: ${"[".repeat(size)}${"]".repeat(size)}`),
    "more than 100 levels",
    "more than 100 levels",
  ],
  [
    "levels of JSON",
    200_000,
    async (size) =>
      call("POST", "/services/create", `{"X":${"[".repeat(size)}${"]".repeat(size)}}`),
    "more than 100 levels",
    bodyLimit,
  ],
  [
    "groups in a name filter",
    20,
    filter("/containers/json", "name", (size) => `^${"(a+)+".repeat(size)}$`),
    /^200 \[\]/,
    /^200 \[\]/,
  ],
  [
    "stars in a reference filter",
    15,
    filter("/images/json", "reference", (size) => `${"*".repeat(size)}!`),
    /^200 \[\]/,
    /^200 \[\]/,
  ],
  [
    "letters in an invalid name",
    60,
    service((size) => ({ spec: { Name: `${"a".repeat(size)}.` } })),
    "DNS name component",
    "63 characters or fewer",
  ],
  [
    "labels",
    10_000,
    service((size) => ({
      spec: { Labels: Object.fromEntries(list(size, (at) => [`label${at}`, "value"])) },
    })),
    created,
    "at most 20000",
  ],
  [
    "ports",
    60_000,
    service((size) => ({
      spec: { EndpointSpec: { Ports: list(size, (at) => ({ TargetPort: at + 1 })) } },
    })),
    "too many published ports",
    bodyLimit,
  ],
  [
    "ports to choose",
    270,
    service((size) => ({
      spec: {
        EndpointSpec: {
          Ports: list(size, (at) => ({ TargetPort: at + 1, Protocol: size > 270 ? "udp" : "tcp" })),
        },
      },
    })),
    created,
    created,
  ],
  [
    "placement preferences",
    2_000,
    service((size) => ({
      task: {
        Placement: {
          Preferences: list(size, (at) => ({ Spread: { SpreadDescriptor: `node.labels.a${at}` } })),
        },
      },
    })),
    "at most 64",
    "at most 64",
  ],
  [
    "dependencies",
    8_000,
    service((size) => ({
      spec: { Labels: { "shoal.depends-on": list(size, (at) => `s${at}`).join() } },
    })),
    "at most 8192",
    "at most 8192",
  ],
  [
    "ranges of exposed ports",
    100,
    async (size) =>
      call(
        "POST",
        "/containers/create",
        JSON.stringify({
          Image: "busybox",
          ExposedPorts: Object.fromEntries(list(size, (at) => [`${at + 1}-65535`, {}])),
        }),
      ),
    "too many exposed ports",
    "too many exposed ports",
  ],
];

async function check(title: string, send: () => Promise<string>, outcome: Outcome): Promise<void> {
  const { result, cpuMs, longestBusyMs, longestPingMs } = await watch.during(send);
  const peakMiB = Math.round(watch.peakBytes() / 2 ** 20);
  const ping = `longest ping ${Math.round(longestPingMs)} ms (${Math.round(longestBusyMs)} ms of CPU)`;
  process.stdout.write(`${title}: ${cpuMs} ms of CPU, ${ping}, peak ${peakMiB} MiB\n`);
  expect(result).toMatch(outcome);
  expect(longestBusyMs).toBeLessThan(busyMsMax);
  expect(longestPingMs).toBeLessThan(pingMsMax);
  expect(watch.peakBytes()).toBeLessThan(daemonBytesMax);
  if (typeof outcome === "string") expect(cpuMs).toBeLessThan(refusalCpuMsMax);
}

test.each(
  inputs.flatMap(([name, size, input, outcome, tenfold]) => [
    { title: `${size} ${name}`, size, input, outcome },
    { title: `${size * 10} ${name}`, size: size * 10, input, outcome: tenfold },
  ]),
)("$title", async ({ title, size, input, outcome }) => {
  await check(title, await input(size), outcome);
});

test(
  "archives of many files are built, saved, loaded, imported, copied and removed",
  async () => {
    const context = await archive([
      ["Dockerfile", "FROM busybox\nCOPY . /app\n"],
      [".dockerignore", lines(1_000, (at) => `**/*.tmp${at}`)],
      ...list(archiveFiles, (at) => [`p${Math.floor(at / 40)}/f${at}.js`, `${at}\n`] as const),
    ]);
    const [saved, files] = [join(node.folder, "saved.tar"), join(node.folder, "files.tar")];
    await writeFile(files, context);
    await node.docker("create", "--name", "target", "busybox", "true");
    for (const [name, send, outcome] of [
      ["build", transfer("POST", "/build?t=many", { from: files }), built],
      ["save", transfer("GET", "/images/many/get", { to: saved }), /^200/],
      ["image rm", transfer("DELETE", "/images/many"), /Deleted/],
      ["load", transfer("POST", "/images/load", { from: saved }), /Loaded image: many/],
      [
        "import",
        transfer("POST", "/images/create?fromSrc=-", { from: files }),
        /"status":"sha256:/,
      ],
      ["cp in", transfer("PUT", "/containers/target/archive?path=/tmp", { from: files }), /^200/],
      ["cp out", transfer("GET", "/containers/target/archive?path=/tmp", { to: saved }), /^200/],
      ["diff", transfer("GET", "/containers/target/changes", { to: saved }), /^200/],
      ["commit", transfer("POST", "/commit?container=target"), /^201/],
      ["container rm", transfer("DELETE", "/containers/target"), /^204/],
    ] as const) {
      await check(`${name} of ${archiveFiles} files`, send, outcome);
    }
  },
  180_000 + archiveFiles * 5,
);

test("a build of steps that only change the configuration stops when its client disconnects", async () => {
  const steps = lines(4_000, (at) => `LABEL abandoned${at}=1`);
  const context = await archive([["Dockerfile", `FROM busybox\n${steps}`]]);
  await new Promise<void>((resolve, reject) => {
    const build = request({ socketPath: node.socket, method: "POST", path: "/build?t=abandoned" });
    build.on("error", reject).end(context);
    build.on("response", (response) =>
      response.once("data", () => resolve(void response.destroy())),
    );
  });
  // The builder writes its cache when a build ends.
  const cache = await until("the build to end", async () => {
    const text = await readFile(join(node.dataRoot, "images/build-cache.json"), "utf8");
    const isIdle = (await readdir(join(node.dataRoot, "images/tmp"))).length === 0;
    return isIdle ? text : null;
  });
  expect(cache).not.toContain("abandoned3999");
  expect((await node.call("GET", "/images/abandoned/json")).status).toBe(404);
});
