/** For tests: a build command that speaks BuildKit's protocol in the order in which docker's does. */
import { randomUUID } from "node:crypto";
import { request } from "node:http";
import type { Duplex } from "node:stream";
import type { BuildFile } from "../../backend/builds.ts";
import { sendFiles } from "../buildkit/file-sync.ts";
import {
  type Call,
  type Methods,
  RpcClient,
  RpcError,
  serveCalls,
  tunnelConnection,
  unary,
} from "../buildkit/grpc.ts";
import { type Decoded, decode, type Encodable, encode } from "../buildkit/protobuf.ts";

export interface ClientBuild {
  /** By their path in the context. */
  readonly files: Readonly<Record<string, string>>;
  readonly options?: Readonly<Record<string, string>>;
  readonly outputs?: readonly {
    readonly type: string;
    readonly attributes: Readonly<Record<string, string>>;
  }[];
  readonly secrets?: Readonly<Record<string, string>>;
  /** The session has no connection of its own. */
  readonly lendsInCall?: boolean;
  /** Results of other builds, by the name that the options have for them. */
  readonly inputs?: Readonly<Record<string, Encodable<"Definition">>>;
  /** `--cache-to`. */
  readonly cacheTo?: readonly Encodable<"CacheEntry">[];
  /** The client goes away when it hears this line. */
  readonly leavesAt?: string;
}
export interface ClientOutcome {
  readonly values: Readonly<Record<string, string>>;
  /** Lines as `docker build --progress plain` has them, without times. */
  readonly lines: readonly string[];
  readonly error: string | null;
  readonly details: readonly string[];
  /** Bytes that came for an output. */
  readonly received: Buffer;
  /** Stands for the image in other builds. */
  readonly definition: Encodable<"Definition"> | null;
}

/** A connection that speaks HTTP/2 from now on. */
export function hijack(
  socketPath: string,
  path: string,
  headers: Readonly<Record<string, string>> = {},
): Promise<Duplex> {
  return new Promise((resolve, reject) => {
    const asked = request({
      socketPath,
      path,
      method: "POST",
      headers: { ...headers, connection: "Upgrade", upgrade: "h2c" },
    });
    asked.on("upgrade", (_response, socket, head) => {
      if (head.byteLength > 0) socket.unshift(head);
      resolve(socket);
    });
    asked.on("response", (response) => reject(new Error(`status ${response.statusCode}`)));
    asked.on("error", reject);
    asked.end();
  });
}

export async function buildOver(socketPath: string, build: ClientBuild): Promise<ClientOutcome> {
  const session = randomUUID();
  const received: Buffer[] = [];
  const control = new RpcClient(await hijack(socketPath, "/v1.50/grpc"));
  const named = { "x-docker-expose-session-uuid": session };
  const call = build.lendsInCall ? control.open("/moby.buildkit.v1.Control/Session", named) : null;
  const lent =
    call === null
      ? await hijack(socketPath, "/v1.50/session", named)
      : tunnelConnection(call, () => call.end());
  const serving = serveCalls(lent, services(build, received));
  const ref = randomUUID();
  const lines: string[] = [];
  const leave = () => {
    control.close();
    serving.destroy();
  };
  const status = listen(control, ref, (line) => {
    lines.push(line);
    if (line === build.leavesAt) leave();
  });
  status.catch(() => {});
  const bridge = (method: string) => `/moby.buildkit.v1.frontend.LLBBridge/${method}`;
  const headers = { "buildkit-controlapi-buildid": ref };
  let definition: ClientOutcome["definition"] = null;
  const outputs = build.outputs ?? [{ type: "moby", attributes: {} }];
  const cache = { exports: build.cacheTo ?? [] };
  const solved = control.callUnary(
    "/moby.buildkit.v1.Control/Solve",
    ["SolveRequest", { ref, session, exporters: outputs, cache }],
    "SolveResponse",
  );
  solved.catch(() => {});
  try {
    await control.callUnary(bridge("Ping"), ["Empty", {}], "Pong", headers);
    const options = { filename: "Dockerfile", ...build.options };
    const asked = { frontend: "dockerfile.v0", options, inputs: build.inputs ?? {} };
    const back = (value: Parameters<typeof encode<"ReturnRequest">>[1]) =>
      control.callUnary(bridge("Return"), ["ReturnRequest", value], "Empty", headers);
    try {
      const { result } = await control.callUnary(
        bridge("Solve"),
        ["FrontendRequest", asked],
        "FrontendResponse",
        headers,
      );
      await back({ result });
      definition = result?.ref?.definition ?? null;
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      const { code, message, details } = error;
      await back({ error: { code, message, details } });
    }
    const { values } = await solved;
    await status;
    const all = Buffer.concat(received);
    return { values, lines, error: null, details: [], received: all, definition };
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
    if (build.leavesAt === undefined) await status;
    const details = error.details.map(({ value }) => Buffer.from(value).toString());
    const all = Buffer.concat(received);
    return { values: {}, lines, error: error.message, details, received: all, definition };
  } finally {
    leave();
  }
}

async function listen(
  control: RpcClient,
  ref: string,
  hear: (line: string) => void,
): Promise<void> {
  const call = control.open("/moby.buildkit.v1.Control/Status");
  await call.send(encode("Reference", { ref }));
  call.end();
  for await (const message of call.messages) {
    for (const line of linesOf(decode("Status", message))) hear(line);
  }
}

function linesOf({ vertexes, statuses, logs }: Decoded<"Status">): readonly string[] {
  return [
    ...vertexes.flatMap(({ name, started, completed, cached, error }) => {
      if (started === null) return [];
      const end = error !== "" ? `ERROR: ${error}` : cached ? "CACHED" : "DONE";
      return [completed === null ? name : `${name} ${end}`];
    }),
    ...statuses.map(({ id, completed }) => `${id}${completed === null ? "" : " done"}`),
    ...logs.map(({ text }) => Buffer.from(text).toString().trimEnd()),
  ];
}

function services({ files, secrets }: ClientBuild, received: Buffer[]): Methods {
  return new Map([
    [
      "/moby.filesync.v1.FileSync/DiffCopy",
      (call: Call) => sendFiles(openOf(call), filesOf(files, call)),
    ],
    [
      "/moby.filesync.v1.FileSend/DiffCopy",
      async ({ messages }: Call) => {
        for await (const message of messages)
          received.push(Buffer.from(decode("Data", message).data));
      },
    ],
    [
      "/moby.buildkit.secrets.v1.Secrets/GetSecret",
      unary("SecretRequest", "Secret", async ({ id }) => {
        const secret = secrets?.[id];
        if (secret === undefined) throw new RpcError(5, `secret ${id}: not found`);
        return { data: Buffer.from(secret) };
      }),
    ],
  ]);
}

function openOf({ messages, send }: Call) {
  return { messages, send, end: () => {} };
}

async function* filesOf(
  files: Readonly<Record<string, string>>,
  { headers }: Call,
): AsyncGenerator<BuildFile> {
  const wanted = [headers["followpaths"] ?? []].flat().flatMap((text) => text.split(", "));
  const seen = new Set<string>();
  const common = { uid: 0, gid: 0, modifiedMs: 0, link: "", device: [0, 0] as const };
  for (const path of Object.keys(files).sort()) {
    if (wanted.length > 0 && !wanted.some((one) => fits(path, one))) continue;
    const parts = path.split("/");
    for (let depth = 1; depth < parts.length; depth++) {
      const directory = parts.slice(0, depth).join("/");
      if (seen.has(directory)) continue;
      seen.add(directory);
      yield { ...common, path: directory, mode: 0o040755, sizeBytes: 0, content: () => empty([]) };
    }
    const bytes = Buffer.from(files[path] ?? "");
    const content = () => empty([bytes]);
    yield { ...common, path, mode: 0o100644, sizeBytes: bytes.byteLength, content };
  }
}

/** Whether the path or a directory above it is the one that is asked for, which may have stars. */
function fits(path: string, wanted: string): boolean {
  const parts = wanted.split("/");
  const starts = path.split("/").slice(0, parts.length);
  return parts.every((part, at) => {
    const [before = "", after] = part.split("*");
    const name = starts[at] ?? "";
    return after === undefined ? name === part : name.startsWith(before) && name.endsWith(after);
  });
}

async function* empty(chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks;
}
