/** `POST /build?version=2`: a build whose client lends its files over a session, and reads BuildKit's progress in the answer (docker's command from 18.09 to 20.10, Testcontainers). */

import type { BuildClient, BuildRequest } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import { checkJsonLimits } from "../../lib/json-limits.ts";
import type { ApiContext } from "../context.ts";
import type { Query } from "../request.ts";
import { checkOutputs, makeOutputs, type Output, requireSession } from "./exports.ts";
import { BuildProgress } from "./progress.ts";
import type { Sessions } from "./session.ts";

/** How long a build waits for the archive that its client sends by another request, in milliseconds. */
const uploadWaitMs = 10_000;
const uploadPrefix = "upload-request:";
/** An address that means that archive. */
const uploadAddress = "http://buildkit-session/upload";

/** A request that carries the archive of a build. */
interface Upload {
  readonly body: AsyncIterable<Uint8Array>;
  readonly done: () => void;
}

export class SessionBuilds {
  readonly #context: ApiContext;
  readonly #sessions: Sessions;
  readonly #running = new Map<string, AbortController>();
  /** By the build's id: its archive, or who waits for it. */
  readonly #uploads = new Map<string, Upload>();
  readonly #waiting = new Map<string, (upload: Upload) => void>();

  constructor(context: ApiContext, sessions: Sessions) {
    this.#context = context;
    this.#sessions = sessions;
  }

  /** Ends a build by its id. */
  cancel(id: string): void {
    this.#running.get(id)?.abort();
  }

  /** Takes a request that only carries an archive, until its build has read it. False: it is another request. */
  async upload(query: Query, body: AsyncIterable<Uint8Array>): Promise<boolean> {
    const id = query.get("buildid");
    if (!id.startsWith(uploadPrefix)) return false;
    await new Promise<void>((done) => {
      const upload = { body, done };
      const build = id.slice(uploadPrefix.length);
      const waiting = this.#waiting.get(build);
      if (waiting === undefined) this.#uploads.set(build, upload);
      else waiting(upload);
    });
    return true;
  }

  /** Builds, and writes lines of JSON. Rejects with the reason of a failure. */
  async build(
    query: Query,
    asked: Omit<BuildRequest, "signal">,
    signal: AbortSignal,
    write: (line: object) => Promise<void>,
  ): Promise<void> {
    const id = query.get("buildid");
    const ended = new AbortController();
    const end = () => ended.abort();
    signal.addEventListener("abort", end, { once: true });
    if (signal.aborted) end();
    this.#running.set(id, ended);
    const { backend, clock } = this.#context;
    const progress = new BuildProgress(id, () => clock.now());
    await progress.listen(async (message) => {
      if (message === null) return;
      await write({ id: "moby.buildkit.trace", aux: Buffer.from(message).toString("base64") });
    });
    try {
      const outputs = readOutputs(query, asked.tags);
      checkOutputs(outputs);
      const name = query.get("session");
      const session = name === "" ? null : await this.#sessions.get(name);
      session?.signal.addEventListener("abort", end, { once: true });
      const isOwn = asked.remote === "client-session";
      if (session === null && (isOwn || outputs.some(({ type }) => type !== "moby"))) {
        throw failure("invalid", "a build that exchanges files with its client requires a session");
      }
      // The context comes in a second request, in the body of this one, or from elsewhere.
      const upload =
        asked.remote === "upload-request"
          ? await this.#uploaded(id)
          : asked.remote === ""
            ? asked.context
            : null;
      const request: BuildRequest = {
        ...asked,
        context: nothing(),
        client: clientOf(session, upload),
        remote: upload !== null ? uploadAddress : isOwn ? "" : asked.remote,
        sendsDockerfile: isOwn,
        tags: [],
        signal: ended.signal,
        async take(image) {
          const parts = { image, session, backend, progress, signal: ended.signal };
          await makeOutputs(outputs, parts);
          await write({ id: "moby.image.id", aux: { ID: image.id } });
        },
      };
      const outcome = await backend.builds.build(request, (line) => progress.tell(line));
      if ("message" in outcome) throw failure("invalid", outcome.reason);
      if (query.flag("q")) await write({ stream: `${outcome.imageId}\n` });
    } finally {
      signal.removeEventListener("abort", end);
      this.#running.delete(id);
      this.#uploads.get(id)?.done();
      this.#uploads.delete(id);
    }
  }

  async #uploaded(id: string): Promise<AsyncIterable<Uint8Array>> {
    const known = this.#uploads.get(id);
    if (known !== undefined) return known.body;
    return await new Promise((resolve, reject) => {
      const late = setTimeout(() => {
        this.#waiting.delete(id);
        reject(failure("invalid", "the client did not send the archive of its context"));
      }, uploadWaitMs);
      this.#waiting.set(id, (upload) => {
        clearTimeout(late);
        this.#waiting.delete(id);
        this.#uploads.set(id, upload);
        resolve(upload.body);
      });
    });
  }
}

async function* nothing(): AsyncGenerator<Uint8Array> {}

/** Without a session, the client has no secrets, SSH agents or credentials to offer. */
function clientOf(
  session: BuildClient | null,
  upload: AsyncIterable<Uint8Array> | null,
): BuildClient {
  return {
    files: (directory, wanted) => requireSession(session).files(directory, wanted),
    upload: (address) => upload ?? requireSession(session).upload(address),
    secret: async (id) => (await session?.secret(id)) ?? null,
    hasAgent: async (id) => (await session?.hasAgent(id)) ?? false,
    agent: (id) => requireSession(session).agent(id),
    credentials: async (domain) => (await session?.credentials(domain)) ?? null,
  };
}

/** `outputs=[{"Type":"tar","Attrs":{}}]`; without it the image, by its names. */
function readOutputs(query: Query, tags: readonly string[]): readonly Output[] {
  const image = { type: "moby", attributes: { name: tags.join(",") } };
  const text = query.get("outputs");
  checkJsonLimits(text, "the parameter outputs");
  let given: unknown;
  try {
    given = text === "" ? null : JSON.parse(text);
  } catch (error) {
    throw failure("invalid", `outputs=${text} is no JSON`, error);
  }
  if (!Array.isArray(given) || given.length === 0) return [image];
  return given.map(({ Type, Attrs }: { readonly Type?: string; readonly Attrs?: object }) => {
    const type = String(Type ?? "");
    if (type === "docker" || type === "image" || type === "moby") {
      return { ...image, attributes: { ...image.attributes, ...Attrs } };
    }
    return { type, attributes: { ...Attrs } };
  });
}
