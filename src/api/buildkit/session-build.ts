/**
 * Implements `POST /build?version=2`. The client provides its files over a session and reads
 * BuildKit progress from the response. Used by Docker CLI 18.09 to 20.10 and by Testcontainers.
 */

import type { Backend } from "../../backend/backend.ts";
import type { BuildClient, BuildRequest } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import { checkJsonLimits } from "../../lib/json-limits.ts";
import type { ApiContext } from "../context.ts";
import type { Query } from "../request.ts";
import {
  checkOutputs,
  exportOutputs,
  listStoredNames,
  type Output,
  requireSession,
} from "./exports.ts";
import { BuildProgress } from "./progress.ts";
import type { Sessions } from "./session.ts";

/** How long a build waits for the context archive that its client sends in a separate request. */
const uploadWaitMs = 10_000;
const uploadPrefix = "upload-request:";
/** A placeholder URL that refers to the uploaded context archive. */
const uploadAddress = "http://buildkit-session/upload";

/** A request that carries the context archive of a build. */
interface Upload {
  readonly body: AsyncIterable<Uint8Array>;
  readonly done: () => void;
}

export class SessionBuilds {
  readonly #context: ApiContext;
  readonly #sessions: Sessions;
  readonly #running = new Map<string, AbortController>();
  /**
   * Uploaded archives, keyed by build ID. `#uploadWaiters` holds the builds whose archive has not
   * arrived yet.
   */
  readonly #uploads = new Map<string, Upload>();
  readonly #uploadWaiters = new Map<string, (upload: Upload) => void>();

  constructor(context: ApiContext, sessions: Sessions) {
    this.#context = context;
    this.#sessions = sessions;
  }

  /** Cancels the build with the given ID. */
  cancel(id: string): void {
    this.#running.get(id)?.abort();
  }

  /**
   * Handles a request that only uploads a context archive, and resolves when the build is done with
   * it. Returns false for any other request.
   */
  async upload(query: Query, body: AsyncIterable<Uint8Array>): Promise<boolean> {
    const id = query.get("buildid");
    if (!id.startsWith(uploadPrefix)) return false;
    await new Promise<void>((done) => {
      const upload = { body, done };
      const build = id.slice(uploadPrefix.length);
      const resolveUpload = this.#uploadWaiters.get(build);
      if (resolveUpload === undefined) this.#uploads.set(build, upload);
      else resolveUpload(upload);
    });
    return true;
  }

  /** Runs a build and writes its progress as JSON lines. Rejects if the build fails. */
  async build(
    backend: Backend,
    query: Query,
    options: Omit<BuildRequest, "signal">,
    signal: AbortSignal,
    write: (line: object) => Promise<void>,
  ): Promise<void> {
    const id = query.get("buildid");
    const controller = new AbortController();
    const abort = () => controller.abort();
    signal.addEventListener("abort", abort, { once: true });
    if (signal.aborted) abort();
    this.#running.set(id, controller);
    const { clock } = this.#context;
    const progress = new BuildProgress(id, () => clock.now());
    await progress.listen(async (message) => {
      if (message === null) return;
      await write({ id: "moby.buildkit.trace", aux: Buffer.from(message).toString("base64") });
    });
    try {
      const outputs = readOutputs(query, options.tags);
      checkOutputs(outputs);
      const sessionId = query.get("session");
      const session = sessionId === "" ? null : await this.#sessions.get(sessionId);
      session?.signal.addEventListener("abort", abort, { once: true });
      const usesSessionContext = options.remote === "client-session";
      if (session === null && (usesSessionContext || outputs.some(({ type }) => type !== "moby"))) {
        throw failure("invalid", "a build that exchanges files with its client requires a session");
      }
      // The context comes from a second request, from the body of this request, or from a session
      // or URL.
      const upload =
        options.remote === "upload-request"
          ? await this.#waitForUpload(id)
          : options.remote === ""
            ? options.context
            : null;
      const request: BuildRequest = {
        ...options,
        context: emptyStream(),
        client: createBuildClient(session, upload),
        remote: upload !== null ? uploadAddress : usesSessionContext ? "" : options.remote,
        sendsDockerfile: usesSessionContext,
        tags: listStoredNames(outputs),
        signal: controller.signal,
        async take(image) {
          const exportContext = { image, session, backend, progress, signal: controller.signal };
          await exportOutputs(outputs, exportContext);
          await write({ id: "moby.image.id", aux: { ID: image.id } });
        },
      };
      const outcome = await backend.builds.build(request, (line) => progress.report(line));
      if ("message" in outcome) throw failure("invalid", outcome.reason);
      if (query.flag("q")) await write({ stream: `${outcome.imageId}\n` });
    } finally {
      signal.removeEventListener("abort", abort);
      this.#running.delete(id);
      this.#uploads.get(id)?.done();
      this.#uploads.delete(id);
    }
  }

  async #waitForUpload(id: string): Promise<AsyncIterable<Uint8Array>> {
    const existing = this.#uploads.get(id);
    if (existing !== undefined) return existing.body;
    return await new Promise((resolve, reject) => {
      const timer = setTimeout(() => {
        this.#uploadWaiters.delete(id);
        reject(failure("invalid", "the client did not send the archive of its context"));
      }, uploadWaitMs);
      this.#uploadWaiters.set(id, (upload) => {
        clearTimeout(timer);
        this.#uploadWaiters.delete(id);
        this.#uploads.set(id, upload);
        resolve(upload.body);
      });
    });
  }
}

async function* emptyStream(): AsyncGenerator<Uint8Array> {}

/**
 * Creates the build's interface to its client. Without a session, no secrets, SSH agents or
 * credentials are available.
 */
function createBuildClient(
  session: BuildClient | null,
  upload: AsyncIterable<Uint8Array> | null,
): BuildClient {
  return {
    files: (directory, filter) => requireSession(session).files(directory, filter),
    upload: (address) => upload ?? requireSession(session).upload(address),
    secret: async (id) => (await session?.secret(id)) ?? null,
    hasAgent: async (id) => (await session?.hasAgent(id)) ?? false,
    agent: (id) => requireSession(session).agent(id),
    credentials: async (domain) => (await session?.credentials(domain)) ?? null,
  };
}

/**
 * Parses `outputs=[{"Type":"tar","Attrs":{}}]`. The default output is an image with the given tags.
 */
function readOutputs(query: Query, tags: readonly string[]): readonly Output[] {
  const image = { type: "moby", attributes: { name: tags.join(",") } };
  const text = query.get("outputs");
  checkJsonLimits(text, "the parameter outputs");
  let parsed: unknown;
  try {
    parsed = text === "" ? null : JSON.parse(text);
  } catch (error) {
    throw failure("invalid", `outputs=${text} is not valid JSON`, error);
  }
  if (!Array.isArray(parsed) || parsed.length === 0) return [image];
  return parsed.map(({ Type, Attrs }: { readonly Type?: string; readonly Attrs?: object }) => {
    const type = String(Type ?? "");
    if (type === "docker" || type === "image" || type === "moby") {
      return { ...image, attributes: { ...image.attributes, ...Attrs } };
    }
    return { type, attributes: { ...Attrs } };
  });
}
