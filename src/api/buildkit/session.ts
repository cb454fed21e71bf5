/**
 * Client sessions. A session is a connection over which the daemon requests files, secrets and
 * registry credentials from a client during its build.
 */
import type { IncomingHttpHeaders, OutgoingHttpHeaders } from "node:http2";
import type { Duplex } from "node:stream";
import type { BlobDirectory, BuildFile } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import type { RegistryCredentials } from "../../model/registry.ts";
import { clientDirectory } from "./client-directory.ts";
import { receiveFiles, sendFiles } from "./file-sync.ts";
import { RpcClient, RpcError, readPayloads, tunnelConnection } from "./grpc.ts";
import { encode } from "./protobuf.ts";

/** How long a build waits for its session to connect. */
const sessionWaitMs = 5_000;
/** The gRPC status codes NOT_FOUND and UNIMPLEMENTED. */
const missingCodes: ReadonlySet<number> = new Set([5, 12]);

export class ClientSession {
  readonly #client: RpcClient;
  /** Aborted when the client disconnects. */
  readonly signal: AbortSignal;

  constructor(connection: Duplex) {
    this.#client = new RpcClient(connection);
    const abortController = new AbortController();
    this.signal = abortController.signal;
    this.#client.onClose(() => abortController.abort());
  }

  close(): void {
    this.#client.close();
  }

  /**
   * Yields the files of the client directory `name`, except those that match `ignored`. If `paths`
   * is not empty, yields only those paths and the targets of their symlinks.
   */
  async *files(
    name: string,
    { paths, ignored }: { readonly paths: readonly string[]; readonly ignored: readonly string[] },
  ): AsyncGenerator<BuildFile> {
    const call = this.#client.open("/moby.filesync.v1.FileSync/DiffCopy", {
      ...encodeHeader("dir-name", [name]),
      ...encodeHeader("followpaths", paths),
      ...encodeHeader("exclude-patterns", ignored),
    });
    yield* receiveFiles(call);
  }

  /** Streams the archive that the user pipes into the build command. */
  async *upload(address: string): AsyncGenerator<Uint8Array> {
    const { pathname, host } = new URL(address);
    const call = this.#client.open("/moby.upload.v1.Upload/Pull", {
      urlpath: pathname,
      urlhost: host,
    });
    yield* readPayloads(call.messages);
  }

  /** Returns the secret `id`, or null if the user did not provide it. */
  async secret(id: string): Promise<Uint8Array | null> {
    const path = "/moby.buildkit.secrets.v1.Secrets/GetSecret";
    const response = await nullIfMissing(
      this.#client.callUnary(path, ["SecretRequest", { id }], "Secret"),
    );
    return response?.data ?? null;
  }

  /** Returns whether the client forwards the SSH agent `id`. */
  async hasAgent(id: string): Promise<boolean> {
    const path = "/moby.sshforward.v1.SSH/CheckAgent";
    try {
      await this.#client.callUnary(path, ["AgentRequest", { id }], "Empty");
      return true;
    } catch (error) {
      // buildx reports an agent that it does not have with the status UNKNOWN.
      if (error instanceof RpcError) return false;
      throw error;
    }
  }

  /** Opens a connection to the user's SSH agent. */
  agent(id: string): Duplex {
    const call = this.#client.open("/moby.sshforward.v1.SSH/ForwardAgent", {
      "buildkit.ssh.id": id,
    });
    return tunnelConnection(call, () => call.end());
  }

  /**
   * Opens a blob directory on the client. `id` is `local:PATH` for a cache and `export` for an
   * output.
   */
  directory(id: string): BlobDirectory {
    return clientDirectory(this.#client, id);
  }

  async credentials(host: string): Promise<RegistryCredentials | null> {
    const path = "/moby.filesync.v1.Auth/Credentials";
    const response = await nullIfMissing(
      this.#client.callUnary(path, ["CredentialsRequest", { host }], "Credentials"),
    );
    if (response === null || response.secret === "") return null;
    // A secret without a username is an identity token.
    const { username, secret } = response;
    const isToken = username === "";
    return {
      username,
      password: isToken ? "" : secret,
      identityToken: isToken ? secret : "",
      registryToken: "",
      serverAddress: host,
    };
  }

  /** Writes files to the client's destination directory for the output with index `output`. */
  async sendFiles(output: number, files: AsyncIterable<BuildFile>): Promise<void> {
    await sendFiles(this.#openOutput(output), files);
  }

  /** Writes bytes to the client's destination file for the output with index `output`. */
  async sendBytes(output: number, bytes: AsyncIterable<Uint8Array>): Promise<void> {
    const call = this.#openOutput(output);
    for await (const data of bytes) await call.send(encode("Data", { data }));
    call.end();
    // Wait for the status, which reports whether the write succeeded.
    for await (const _message of call.messages);
  }

  #openOutput(output: number) {
    return this.#client.open("/moby.filesync.v1.FileSend/DiffCopy", {
      "buildkit-attachable-exporter-id": String(output),
    });
  }
}

/** Returns null if the client responds with NOT_FOUND or UNIMPLEMENTED. */
async function nullIfMissing<T>(response: Promise<T>): Promise<T | null> {
  try {
    return await response;
  } catch (error) {
    if (error instanceof RpcError && missingCodes.has(error.code)) return null;
    throw error;
  }
}

/**
 * Encodes header values as UTF-8, which all clients accept. Values with control characters are
 * percent-encoded instead, which only recent clients decode.
 */
function encodeHeader(name: string, values: readonly string[]): OutgoingHttpHeaders {
  if (values.length === 0) return {};
  const isPlain = values.every((value) => !/\p{Cc}/u.test(value));
  // Node writes each character of a header as one byte.
  if (isPlain) return { [name]: values.map((value) => Buffer.from(value).toString("latin1")) };
  return { [name]: values.map(encodeURIComponent), [`${name}-encoded`]: "1" };
}

/** The open sessions, keyed by the ID that the client chose. */
export class Sessions {
  readonly #open = new Map<string, ClientSession>();
  readonly #waiters = new Set<() => void>();

  add(connection: Duplex, headers: IncomingHttpHeaders): ClientSession {
    const id = String(headers["x-docker-expose-session-uuid"] ?? "");
    const session = new ClientSession(connection);
    this.#open.set(id, session);
    session.signal.addEventListener("abort", () => {
      if (this.#open.get(id) === session) this.#open.delete(id);
    });
    for (const wake of [...this.#waiters]) wake();
    return session;
  }

  /**
   * Returns the session `id`. Waits briefly, because a session may connect after its build has
   * started.
   */
  async get(id: string): Promise<ClientSession> {
    const found = this.#open.get(id);
    if (found !== undefined) return found;
    return await new Promise((resolve, reject) => {
      const check = () => {
        const session = this.#open.get(id);
        if (session === undefined) return;
        cleanUp();
        resolve(session);
      };
      const cleanUp = () => {
        clearTimeout(timer);
        this.#waiters.delete(check);
      };
      const timer = setTimeout(() => {
        cleanUp();
        reject(failure("not-found", `no active session for ${id}: the client disconnected`));
      }, sessionWaitMs);
      this.#waiters.add(check);
    });
  }

  close(): void {
    for (const session of this.#open.values()) session.close();
  }
}
