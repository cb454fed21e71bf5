/**
 * Runs builds over BuildKit's protocol. The client opens a build with Control.Solve and runs it
 * with LLBBridge.Solve. The result is exported after LLBBridge.Return.
 */

import { createHash, randomUUID } from "node:crypto";
import type { Backend } from "../../backend/backend.ts";
import type {
  BuildClient,
  BuildErrorLocation,
  BuildLine,
  BuiltImage,
} from "../../backend/builds.ts";
import { abbreviate } from "../../lib/abbreviate.ts";
import { failure } from "../../lib/errors.ts";
import type { ApiContext } from "../context.ts";
import {
  checkCacheExports,
  checkOutputs,
  exportCache,
  exportOutputs,
  listStoredNames,
  type Output,
} from "./exports.ts";
import { type Call, RpcError, toRpcError } from "./grpc.ts";
import { lintResult } from "./lint-result.ts";
import { outlineResult, targetsResult } from "./outline-result.ts";
import { BuildProgress } from "./progress.ts";
import { type Decoded, decode, type Encodable, encode } from "./protobuf.ts";
import type { ClientSession, Sessions } from "./session.ts";
import { localCaches, readSolveOptions } from "./solve-options.ts";

/** How long a call waits for its build to be opened. */
const solveWaitMs = 5_000;
/** The number of builds whose progress is kept for clients that subscribe late. */
const retainedProgressMax = 100;
/** The maximum length of a Dockerfile that is included in full with an error, in characters. */
const wholeSourceLengthMax = 16_384;
/** The number of lines before and after an error that clients may quote. */
const quotedLines = 5;
const builtScheme = "shoal://image/";
/** A placeholder reference for a remote context in which buildx looks for a policy file. */
const remoteContextRef = "remote-context";
const sourceDetail = "github.com/moby/buildkit/errdefs.Source+json";

type ReturnRequest = Decoded<"ReturnRequest">;
type FrontendOptions = Readonly<Record<string, string>>;

/** A built image, which is retained until `finish` is called. */
interface RetainedImage {
  readonly image: BuiltImage;
  readonly finish: () => void;
}

class Solve {
  /** The backend of the caller that opened the build. */
  readonly backend: Backend;
  readonly outputs: readonly Output[];
  readonly session: string;
  /** The cache exports that the client requested, except for the inline cache. */
  readonly cacheExports: readonly Output[];
  /** Whether to embed cache metadata in the image. All types of cache export need it. */
  readonly embedsCache: boolean;
  readonly abortController: AbortController = new AbortController();
  readonly builtImages: Map<string, RetainedImage> = new Map();
  readonly running: Promise<unknown>[] = [];
  readonly returned: Promise<ReturnRequest>;
  return: (value: ReturnRequest) => void = () => {};

  constructor(backend: Backend, request: Decoded<"SolveRequest">) {
    this.backend = backend;
    const { exporter, exporterAttributes, exporters, session } = request;
    const legacyOutputs =
      exporter === "" ? [] : [{ type: exporter, attributes: exporterAttributes }];
    this.outputs = exporters.length > 0 ? exporters : legacyOutputs;
    this.session = session;
    const exports = request.cache?.exports ?? [];
    this.cacheExports = exports.filter(({ type }) => type !== "inline");
    this.embedsCache = exports.length > 0;
    this.returned = new Promise((resolve) => {
      this.return = resolve;
    });
  }
}

export class Solves {
  readonly #context: ApiContext;
  readonly #sessions: Sessions;
  readonly #open = new Map<string, Solve>();
  readonly #progress = new Map<string, BuildProgress>();
  readonly #waiters = new Set<() => void>();

  constructor(context: ApiContext, sessions: Sessions) {
    this.#context = context;
    this.#sessions = sessions;
  }

  /**
   * Handles Control.Solve, which lasts from the start of a build until its outputs are exported.
   */
  async solve(
    backend: Backend,
    request: Decoded<"SolveRequest">,
    call: Call,
  ): Promise<Encodable<"SolveResponse">> {
    const { ref, frontend, options, inputs } = request;
    const progress = this.progress(ref);
    const solve = new Solve(backend, request);
    const abortSolve = () => solve.abortController.abort();
    call.signal.addEventListener("abort", abortSolve);
    try {
      refuseUnsupported(request);
      this.#open.set(ref, solve);
      for (const wake of [...this.#waiters]) wake();
      let id = "";
      if (frontend === "") {
        const { error, result } = await unlessAborted(solve.returned, solve.abortController.signal);
        if (error !== null) throw new RpcError(error.code, error.message, error.details);
        id = result?.ref?.id ?? "";
      } else {
        id = await this.#build(solve, progress, frontend, options, inputs);
      }
      const built = solve.builtImages.get(id);
      // Clients that only probe the builder's capabilities return no result.
      if (built === undefined) return {};
      const session = await this.#sessions.get(solve.session);
      const { signal } = solve.abortController;
      const exportContext = { image: built.image, session, backend, progress, signal };
      const values = await exportOutputs(solve.outputs, exportContext);
      return { values: { ...values, ...(await exportCache(solve.cacheExports, exportContext)) } };
    } finally {
      call.signal.removeEventListener("abort", abortSolve);
      for (const { finish } of solve.builtImages.values()) finish();
      await Promise.allSettled(solve.running);
      solve.abortController.abort();
      this.#open.delete(ref);
      await progress.end();
    }
  }

  /** Handles LLBBridge.Solve: runs a Dockerfile as part of an open build. */
  async frontend(
    ref: string,
    { frontend, options, inputs, definition }: Decoded<"FrontendRequest">,
  ): Promise<Encodable<"FrontendResponse">> {
    const solve = await this.#waitForSolve(ref);
    if (frontend === "") {
      if (definition !== null && isRemoteContext(definition)) {
        return { result: { ref: { id: remoteContextRef, definition } } };
      }
      const image = definition === null ? null : findImageId(definition);
      if (image === null) throw notDockerfileError("a definition");
      return { result: { ref: { id: "", definition: toDefinition(image) } } };
    }
    if (options["requestid"] !== undefined) {
      return {
        result: { metadata: await this.#runSubrequest(solve, this.progress(ref), options) },
      };
    }
    const id = await this.#build(solve, this.progress(ref), frontend, options, inputs);
    const image = solve.builtImages.get(id)?.image.id ?? "";
    return { result: { ref: { id, definition: toDefinition(image) } } };
  }

  /** Buildx looks for a policy file before it builds a remote context. This builder evaluates no policies, so it reports none. */
  statFile({ ref, path }: Decoded<"StatFileRequest">): never {
    if (ref !== remoteContextRef) throw notDockerfileError("reading a file of a result");
    throw failure("not-found", `${path} not found: build policies are not supported`);
  }

  async return(ref: string, value: ReturnRequest): Promise<void> {
    (await this.#waitForSolve(ref)).return(value);
  }

  /** Waits until the build is open. */
  async waitUntilOpen(ref: string): Promise<void> {
    await this.#waitForSolve(ref);
  }

  /** Returns the progress of a build. Clients may request it before the build is open. */
  progress(ref: string): BuildProgress {
    const existing = this.#progress.get(ref);
    if (existing !== undefined) return existing;
    const progress = new BuildProgress(ref, () => this.#context.clock.now());
    this.#progress.set(ref, progress);
    const [oldest] = this.#progress.keys();
    if (
      this.#progress.size > retainedProgressMax &&
      oldest !== undefined &&
      !this.#open.has(oldest)
    ) {
      this.#progress.delete(oldest);
    }
    return progress;
  }

  /**
   * Runs the build and returns a reference to the image, which is retained while `solve` is open.
   */
  async #build(
    solve: Solve,
    progress: BuildProgress,
    frontend: string,
    options: FrontendOptions,
    inputs: Readonly<Record<string, Decoded<"Definition">>>,
  ): Promise<string> {
    // The gateway frontend runs the image specified by `source`. The builder validates that image.
    const isGateway = frontend === "gateway.v0" && options["source"] !== undefined;
    if (frontend !== "dockerfile.v0" && !isGateway)
      throw notDockerfileError(`the frontend ${frontend}`);
    checkOutputs(solve.outputs);
    checkCacheExports(solve.cacheExports);
    const { backend } = solve;
    const { cpus, cgroupVersion } = await backend.system.info();
    const images = new Map(
      Object.entries(inputs).flatMap(([name, input]) => {
        const image = findImageId(input);
        return image === null ? [] : [[name, image] as const];
      }),
    );
    const buildOptions = readSolveOptions(options, images, { cpus, cgroupVersion });
    const client = await this.#createBuildClient(solve, options);
    const session = await this.#sessions.get(solve.session);
    const cacheDirectories = localCaches(options).map(({ path, digest }) => ({
      digest,
      blobs: session.directory(`local:${path}`),
    }));
    const { signal } = solve.abortController;
    return await new Promise((resolve, reject) => {
      const onImage = (image: BuiltImage) =>
        new Promise<void>((finish) => {
          const id = randomUUID();
          solve.builtImages.set(id, { image, finish });
          // If the build was aborted, the client will never finish it, so release the image now.
          if (signal.aborted) finish();
          signal.addEventListener("abort", () => finish(), { once: true });
          resolve(id);
        });
      const embedsCache = buildOptions.embedsCache || solve.embedsCache;
      const context = emptyStream();
      const request = {
        ...buildOptions,
        tags: listStoredNames(solve.outputs),
        cacheDirectories,
        embedsCache,
        context,
        client,
        take: onImage,
        signal,
      };
      const running = backend.builds
        .build(request, (line) => progress.report(line))
        .then((outcome) => {
          if ("message" in outcome) throw failure("invalid", outcome.reason);
        })
        .catch((error: unknown) => reject(withSourceLocation(error, progress.errorLocation)));
      solve.running.push(running);
    });
  }

  /**
   * Handles a lint, outline or targets request, which inspects the Dockerfile without building it.
   */
  async #runSubrequest(
    solve: Solve,
    progress: BuildProgress,
    { requestid, ...options }: FrontendOptions,
  ): Promise<Readonly<Record<string, Uint8Array>>> {
    const { backend } = solve;
    const { cpus, cgroupVersion } = await backend.system.info();
    const buildOptions = readSolveOptions(options, new Map(), { cpus, cgroupVersion });
    const client = await this.#createBuildClient(solve, options);
    const { signal } = solve.abortController;
    const request = { ...buildOptions, context: emptyStream(), client, take: null, signal };
    const report = (line: BuildLine) => progress.report(line);
    if (requestid === "frontend.lint") {
      return lintResult(await backend.builds.check(request, report));
    }
    if (requestid === "frontend.outline") {
      return outlineResult(await backend.builds.describe(request, report));
    }
    if (requestid === "frontend.targets") {
      return targetsResult(await backend.builds.describe(request, report));
    }
    throw failure("not-implemented", `the request ${requestid} is not supported`);
  }

  async #createBuildClient(solve: Solve, options: FrontendOptions): Promise<BuildClient> {
    const session = await this.#sessions.get(solve.session);
    session.signal.addEventListener("abort", () => solve.abortController.abort());
    // Builds started by the same command may share the directories of one session.
    const directorySessions = new Map<string, ClientSession>();
    for (const [name, value] of Object.entries(options)) {
      if (!name.startsWith("local-sessionid:")) continue;
      directorySessions.set(name.slice("local-sessionid:".length), await this.#sessions.get(value));
    }
    return {
      files: (directory, filter) =>
        (directorySessions.get(directory) ?? session).files(directory, filter),
      upload: (address) => session.upload(address),
      secret: (id) => session.secret(id),
      hasAgent: (id) => session.hasAgent(id),
      agent: (id) => session.agent(id),
      credentials: (domain) => session.credentials(domain),
    };
  }

  async #waitForSolve(ref: string): Promise<Solve> {
    const found = this.#open.get(ref);
    if (found !== undefined) return found;
    return await new Promise((resolve, reject) => {
      const check = () => {
        const solve = this.#open.get(ref);
        if (solve === undefined) return;
        cleanUp();
        resolve(solve);
      };
      const cleanUp = () => {
        clearTimeout(timer);
        this.#waiters.delete(check);
      };
      const timer = setTimeout(() => {
        cleanUp();
        reject(failure("not-found", `no such build: ${ref}`));
      }, solveWaitMs);
      this.#waiters.add(check);
    });
  }
}

async function* emptyStream(): AsyncGenerator<Uint8Array> {}

function refuseUnsupported(request: Decoded<"SolveRequest">): void {
  if (request.definition !== null) throw notDockerfileError("a definition");
  for (const [name, isSet] of [
    ["a source policy", (request.sourcePolicy?.rules.length ?? 0) > 0],
    ["a compatibility version", request.compatibilityVersion !== 0],
    ["a network proxy", request.proxyNetwork],
  ] as const) {
    if (isSet) throw failure("not-implemented", `${name} is not supported by this builder`);
  }
}

function isRemoteContext({ operations }: Decoded<"Definition">): boolean {
  return operations.some((bytes) =>
    /^(git|https?):/.test(decode("Operation", bytes).source?.identifier ?? ""),
  );
}

function notDockerfileError(feature: string): Error {
  return failure(
    "not-implemented",
    `${feature} is not supported; this builder only builds Dockerfiles`,
  );
}

async function unlessAborted<T>(value: Promise<T>, signal: AbortSignal): Promise<T> {
  let onAbort = () => {};
  const ended = new Promise<never>((_resolve, reject) => {
    onAbort = () => reject(failure("unavailable", "the client disconnected"));
    if (signal.aborted) onAbort();
    signal.addEventListener("abort", onAbort, { once: true });
  });
  try {
    return await Promise.race([value, ended]);
  } finally {
    signal.removeEventListener("abort", onAbort);
  }
}

/** Attaches the failing Dockerfile lines to an error, so that clients can display them. */
function withSourceLocation(error: unknown, location: BuildErrorLocation | null): RpcError {
  const { code, message, details } = toRpcError(error);
  if (location === null) return new RpcError(code, message, details);
  const { file, first, last } = location;
  const source = {
    info: {
      filename: file,
      data: Buffer.from(createExcerpt(location)).toString("base64"),
      language: "Dockerfile",
    },
    ranges: [{ start: { line: first }, end: { line: last } }],
  };
  const value = Buffer.from(JSON.stringify(source));
  return new RpcError(code, message, [...details, { type: sourceDetail, value }]);
}

/**
 * Returns the Dockerfile text to attach to an error. In a long file, lines that clients do not
 * quote are blanked, which preserves line numbers.
 */
function createExcerpt({ text, first, last }: BuildErrorLocation): string {
  if (text.length <= wholeSourceLengthMax) return text;
  return text
    .split("\n", last + quotedLines)
    .map((line, index) => (index + 1 < first - quotedLines ? "" : abbreviate(line)))
    .join("\n");
}

/**
 * Wraps a built image in an LLB definition, which is how clients pass results around. It consists
 * of a source operation and a terminal operation that refers to it.
 */
function toDefinition(image: string): Encodable<"Definition"> {
  const source = encode("Operation", { source: { identifier: `${builtScheme}${image}` } });
  const digest = `sha256:${createHash("sha256").update(source).digest("hex")}`;
  const terminal = encode("Operation", { inputs: [{ digest, index: 0 }] });
  return { operations: [source, terminal], metadata: { [digest]: new Uint8Array() } };
}

/**
 * Returns the image ID in a definition created by `toDefinition`, or null for any other definition.
 */
function findImageId({ operations }: Decoded<"Definition">): string | null {
  for (const bytes of operations) {
    const identifier = decode("Operation", bytes).source?.identifier ?? "";
    if (identifier.startsWith(builtScheme)) return identifier.slice(builtScheme.length);
  }
  return null;
}
