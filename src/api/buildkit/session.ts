/** Sessions of clients: connections on which we ask a client for its files, secrets and logins while its build runs. */
import type { IncomingHttpHeaders, OutgoingHttpHeaders } from "node:http2";
import type { Duplex } from "node:stream";
import type { BlobDirectory, BuildFile } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import type { RegistryCredentials } from "../../model/registry.ts";
import { clientDirectory } from "./client-directory.ts";
import { receiveFiles, sendFiles } from "./file-sync.ts";
import { RpcClient, RpcError, readPayloads, tunnelConnection } from "./grpc.ts";
import { encode } from "./protobuf.ts";

/** How long a build waits for the session that it names, in milliseconds. */
const sessionWaitMs = 5_000;
/** Codes of gRPC for something that a client does not have or not offer. */
const missing: ReadonlySet<number> = new Set([5, 12]);

export class ClientSession {
  readonly #caller: RpcClient;
  /** Aborted when the client goes. */
  readonly signal: AbortSignal;

  constructor(connection: Duplex) {
    this.#caller = new RpcClient(connection);
    const ended = new AbortController();
    this.signal = ended.signal;
    this.#caller.onClose(() => ended.abort());
  }

  close(): void {
    this.#caller.close();
  }

  /** Files of a directory that the user named, but those that `ignored` has; with `paths` these alone, and what their links lead to. */
  async *files(
    name: string,
    { paths, ignored }: { readonly paths: readonly string[]; readonly ignored: readonly string[] },
  ): AsyncGenerator<BuildFile> {
    const call = this.#caller.open("/moby.filesync.v1.FileSync/DiffCopy", {
      ...headerOf("dir-name", [name]),
      ...headerOf("followpaths", paths),
      ...headerOf("exclude-patterns", ignored),
    });
    yield* receiveFiles(call);
  }

  /** The archive that the user pipes into the command. */
  async *upload(address: string): AsyncGenerator<Uint8Array> {
    const { pathname, host } = new URL(address);
    const call = this.#caller.open("/moby.upload.v1.Upload/Pull", {
      urlpath: pathname,
      urlhost: host,
    });
    yield* readPayloads(call.messages);
  }

  /** Null: the user gave none of that name. */
  async secret(id: string): Promise<Uint8Array | null> {
    const path = "/moby.buildkit.secrets.v1.Secrets/GetSecret";
    const found = await known(this.#caller.callUnary(path, ["SecretRequest", { id }], "Secret"));
    return found?.data ?? null;
  }

  /** Whether the user lends the SSH agent of that name. */
  async hasAgent(id: string): Promise<boolean> {
    const path = "/moby.sshforward.v1.SSH/CheckAgent";
    return (await known(this.#caller.callUnary(path, ["AgentRequest", { id }], "Empty"))) !== null;
  }

  /** A new connection to the user's SSH agent. */
  agent(id: string): Duplex {
    const call = this.#caller.open("/moby.sshforward.v1.SSH/ForwardAgent", {
      "buildkit.ssh.id": id,
    });
    return tunnelConnection(call, () => call.end());
  }

  /** A directory of blobs: `local:PATH` for a cache, `export` for an output. */
  directory(id: string): BlobDirectory {
    return clientDirectory(this.#caller, id);
  }

  async credentials(host: string): Promise<RegistryCredentials | null> {
    const path = "/moby.filesync.v1.Auth/Credentials";
    const found = await known(
      this.#caller.callUnary(path, ["CredentialsRequest", { host }], "Credentials"),
    );
    if (found === null || found.secret === "") return null;
    // A secret without a name is the token that a login got.
    const { username, secret } = found;
    const isToken = username === "";
    return {
      username,
      password: isToken ? "" : secret,
      identityToken: isToken ? secret : "",
      registryToken: "",
      serverAddress: host,
    };
  }

  /** Writes files into the directory of the client's output number `output`. */
  async sendFiles(output: number, files: AsyncIterable<BuildFile>): Promise<void> {
    await sendFiles(this.#openOutput(output), files);
  }

  /** Writes bytes into the file of the client's output number `output`. */
  async sendBytes(output: number, bytes: AsyncIterable<Uint8Array>): Promise<void> {
    const call = this.#openOutput(output);
    for await (const data of bytes) await call.send(encode("Data", { data }));
    call.end();
    // The status says whether it was written.
    for await (const _message of call.messages);
  }

  #openOutput(output: number) {
    return this.#caller.open("/moby.filesync.v1.FileSend/DiffCopy", {
      "buildkit-attachable-exporter-id": String(output),
    });
  }
}

/** Null where the client has no such thing. */
async function known<T>(answer: Promise<T>): Promise<T | null> {
  try {
    return await answer;
  } catch (error) {
    if (error instanceof RpcError && missing.has(error.code)) return null;
    throw error;
  }
}

/** Values as headers can carry them: in UTF-8, which every client reads. Only new ones decode what has control characters. */
function headerOf(name: string, values: readonly string[]): OutgoingHttpHeaders {
  if (values.length === 0) return {};
  const isPlain = values.every((value) => !/\p{Cc}/u.test(value));
  // Node writes each character of a header as one byte.
  if (isPlain) return { [name]: values.map((value) => Buffer.from(value).toString("latin1")) };
  return { [name]: values.map(encodeURIComponent), [`${name}-encoded`]: "1" };
}

/** The sessions that are open, by the id that their clients gave them. */
export class Sessions {
  readonly #open = new Map<string, ClientSession>();
  readonly #waiting = new Set<() => void>();

  add(connection: Duplex, headers: IncomingHttpHeaders): ClientSession {
    const id = String(headers["x-docker-expose-session-uuid"] ?? "");
    const session = new ClientSession(connection);
    this.#open.set(id, session);
    session.signal.addEventListener("abort", () => {
      if (this.#open.get(id) === session) this.#open.delete(id);
    });
    for (const wake of [...this.#waiting]) wake();
    return session;
  }

  /** The session, which may come a little later than the build that names it. */
  async get(id: string): Promise<ClientSession> {
    const found = this.#open.get(id);
    if (found !== undefined) return found;
    return await new Promise((resolve, reject) => {
      const look = () => {
        const session = this.#open.get(id);
        if (session === undefined) return;
        end();
        resolve(session);
      };
      const end = () => {
        clearTimeout(late);
        this.#waiting.delete(look);
      };
      const late = setTimeout(() => {
        end();
        reject(failure("not-found", `no active session for ${id}: the client has gone`));
      }, sessionWaitMs);
      this.#waiting.add(look);
    });
  }

  close(): void {
    for (const session of this.#open.values()) session.close();
  }
}
