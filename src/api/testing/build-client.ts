/** A test client that makes BuildKit protocol calls in the same order as the Docker CLI. */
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
  /** File contents, keyed by path in the build context. */
  readonly files: Readonly<Record<string, string>>;
  readonly options?: Readonly<Record<string, string>>;
  readonly outputs?: readonly {
    readonly type: string;
    readonly attributes: Readonly<Record<string, string>>;
  }[];
  readonly secrets?: Readonly<Record<string, string>>;
  /** Tunnel the session through a gRPC call instead of opening a separate connection. */
  readonly tunnelsSession?: boolean;
  /** The results of other builds, keyed by the input name used in the options. */
  readonly inputs?: Readonly<Record<string, Encodable<"Definition">>>;
  /** The `--cache-to` entries. */
  readonly cacheTo?: readonly Encodable<"CacheEntry">[];
  /** The client disconnects when it receives this progress line. */
  readonly disconnectsAt?: string;
}
export interface ClientOutcome {
  readonly values: Readonly<Record<string, string>>;
  /** Progress lines as in `docker build --progress plain`, without timestamps. */
  readonly lines: readonly string[];
  readonly error: string | null;
  readonly details: readonly string[];
  /** The bytes that were received for an output. */
  readonly received: Buffer;
  /** A definition that other builds can use to refer to the image. */
  readonly definition: Encodable<"Definition"> | null;
}

/** Opens a connection and upgrades it to HTTP/2. */
export function hijack(
  socketPath: string,
  path: string,
  headers: Readonly<Record<string, string>> = {},
): Promise<Duplex> {
  return new Promise((resolve, reject) => {
    const upgradeRequest = request({
      socketPath,
      path,
      method: "POST",
      headers: { ...headers, connection: "Upgrade", upgrade: "h2c" },
    });
    upgradeRequest.on("upgrade", (_response, socket, head) => {
      if (head.byteLength > 0) socket.unshift(head);
      resolve(socket);
    });
    upgradeRequest.on("response", (response) => reject(new Error(`status ${response.statusCode}`)));
    upgradeRequest.on("error", reject);
    upgradeRequest.end();
  });
}

export async function runClientBuild(
  socketPath: string,
  build: ClientBuild,
): Promise<ClientOutcome> {
  const session = randomUUID();
  const received: Buffer[] = [];
  const control = new RpcClient(await hijack(socketPath, "/v1.50/grpc"));
  const sessionHeaders = { "x-docker-expose-session-uuid": session };
  const call = build.tunnelsSession
    ? control.open("/moby.buildkit.v1.Control/Session", sessionHeaders)
    : null;
  const sessionConnection =
    call === null
      ? // Like dockerode, send an empty chunked body, which must not be read as HTTP/2.
        await hijack(socketPath, "/v1.50/session", {
          ...sessionHeaders,
          "transfer-encoding": "chunked",
        })
      : tunnelConnection(call, () => call.end());
  const sessionServer = serveCalls(sessionConnection, createSessionServices(build, received));
  const ref = randomUUID();
  const lines: string[] = [];
  const disconnect = () => {
    control.close();
    sessionServer.destroy();
  };
  const status = watchStatus(control, ref, (line) => {
    lines.push(line);
    if (line === build.disconnectsAt) disconnect();
  });
  status.catch(() => {});
  const bridge = (method: string) => `/moby.buildkit.v1.frontend.LLBBridge/${method}`;
  const headers = { "buildkit-controlapi-buildid": ref };
  let definition: ClientOutcome["definition"] = null;
  const outputs = build.outputs ?? [{ type: "moby", attributes: {} }];
  const cache = { exports: build.cacheTo ?? [] };
  const solveResponse = control.callUnary(
    "/moby.buildkit.v1.Control/Solve",
    ["SolveRequest", { ref, session, exporters: outputs, cache }],
    "SolveResponse",
  );
  solveResponse.catch(() => {});
  try {
    await control.callUnary(bridge("Ping"), ["Empty", {}], "Pong", headers);
    const options = { filename: "Dockerfile", ...build.options };
    const frontendRequest = { frontend: "dockerfile.v0", options, inputs: build.inputs ?? {} };
    const sendReturn = (value: Parameters<typeof encode<"ReturnRequest">>[1]) =>
      control.callUnary(bridge("Return"), ["ReturnRequest", value], "Empty", headers);
    try {
      const { result } = await control.callUnary(
        bridge("Solve"),
        ["FrontendRequest", frontendRequest],
        "FrontendResponse",
        headers,
      );
      await sendReturn({ result });
      definition = result?.ref?.definition ?? null;
    } catch (error) {
      if (!(error instanceof RpcError)) throw error;
      const { code, message, details } = error;
      await sendReturn({ error: { code, message, details } });
    }
    const { values } = await solveResponse;
    await status;
    const receivedBytes = Buffer.concat(received);
    return { values, lines, error: null, details: [], received: receivedBytes, definition };
  } catch (error) {
    if (!(error instanceof RpcError)) throw error;
    if (build.disconnectsAt === undefined) await status;
    const details = error.details.map(({ value }) => Buffer.from(value).toString());
    const receivedBytes = Buffer.concat(received);
    return {
      values: {},
      lines,
      error: error.message,
      details,
      received: receivedBytes,
      definition,
    };
  } finally {
    disconnect();
  }
}

async function watchStatus(
  control: RpcClient,
  ref: string,
  onLine: (line: string) => void,
): Promise<void> {
  const call = control.open("/moby.buildkit.v1.Control/Status");
  await call.send(encode("Reference", { ref }));
  call.end();
  for await (const message of call.messages) {
    for (const line of formatStatus(decode("Status", message))) onLine(line);
  }
}

function formatStatus({ vertexes, statuses, logs }: Decoded<"Status">): readonly string[] {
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

function createSessionServices({ files, secrets }: ClientBuild, received: Buffer[]): Methods {
  return new Map([
    [
      "/moby.filesync.v1.FileSync/DiffCopy",
      (call: Call) => sendFiles(toOpenCall(call), listFiles(files, call)),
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

function toOpenCall({ messages, send }: Call) {
  return { messages, send, end: () => {} };
}

async function* listFiles(
  files: Readonly<Record<string, string>>,
  { headers }: Call,
): AsyncGenerator<BuildFile> {
  const requestedPaths = [headers["followpaths"] ?? []].flat().flatMap((text) => text.split(", "));
  const seen = new Set<string>();
  const common = { uid: 0, gid: 0, modifiedMs: 0, link: "", device: [0, 0] as const };
  for (const path of Object.keys(files).sort()) {
    if (requestedPaths.length > 0 && !requestedPaths.some((pattern) => matchesPath(path, pattern)))
      continue;
    const parts = path.split("/");
    for (let depth = 1; depth < parts.length; depth++) {
      const directory = parts.slice(0, depth).join("/");
      if (seen.has(directory)) continue;
      seen.add(directory);
      yield {
        ...common,
        path: directory,
        mode: 0o040755,
        sizeBytes: 0,
        content: () => toAsyncIterable([]),
      };
    }
    const bytes = Buffer.from(files[path] ?? "");
    const content = () => toAsyncIterable([bytes]);
    yield { ...common, path, mode: 0o100644, sizeBytes: bytes.byteLength, content };
  }
}

/**
 * Returns whether `path` or one of its parent directories matches `pattern`, which may contain `*`
 * wildcards.
 */
function matchesPath(path: string, pattern: string): boolean {
  const parts = pattern.split("/");
  const leadingSegments = path.split("/").slice(0, parts.length);
  return parts.every((part, index) => {
    const [before = "", after] = part.split("*");
    const name = leadingSegments[index] ?? "";
    return after === undefined ? name === part : name.startsWith(before) && name.endsWith(after);
  });
}

async function* toAsyncIterable(chunks: readonly Uint8Array[]): AsyncGenerator<Uint8Array> {
  yield* chunks;
}
