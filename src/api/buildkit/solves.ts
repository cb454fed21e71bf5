/** Builds that clients run through BuildKit's protocol: each is opened by one call, carried out by a second, and exported after a third. */

import { createHash, randomUUID } from "node:crypto";
import type { BuildClient, BuildLine, BuildPlace, BuiltImage } from "../../backend/builds.ts";
import { abbreviate } from "../../lib/abbreviate.ts";
import { failure } from "../../lib/errors.ts";
import type { ApiContext } from "../context.ts";
import {
  checkCacheExports,
  checkOutputs,
  exportCache,
  exportOutputs,
  type Output,
} from "./exports.ts";
import { type Call, RpcError, toRpcError } from "./grpc.ts";
import { lintResult } from "./lint-result.ts";
import { outlineResult, targetsResult } from "./outline-result.ts";
import { BuildProgress } from "./progress.ts";
import { type Decoded, decode, type Encodable, encode } from "./protobuf.ts";
import type { ClientSession, Sessions } from "./session.ts";
import { localCaches, readSolveOptions } from "./solve-options.ts";

/** How long a call waits for the build that it belongs to, in milliseconds. */
const solveWaitMs = 5_000;
/** Builds whose end nobody has heard of yet. */
const endedMax = 100;
/** Longest Dockerfile that is sent whole with an error, in characters. */
const wholeSourceLengthMax = 16_384;
/** Lines before and after an error that clients may quote. */
const quotedLines = 5;
const builtScheme = "shoal://image/";
/** Stands for a remote context in which buildx looks for a policy file. */
const remoteContextRef = "remote-context";
const sourceDetail = "github.com/moby/buildkit/errdefs.Source+json";

type Returned = Decoded<"ReturnRequest">;
type FrontendOptions = Readonly<Record<string, string>>;

/** An image that stays until its build is finished with. */
interface Built {
  readonly image: BuiltImage;
  readonly finish: () => void;
}

class Solve {
  readonly outputs: readonly Output[];
  readonly session: string;
  /** Places that the client wants the cache to be written to, but the image itself. */
  readonly cacheExports: readonly Output[];
  /** The image itself is such a place. */
  readonly tellsSteps: boolean;
  readonly ended: AbortController = new AbortController();
  readonly built: Map<string, Built> = new Map();
  readonly running: Promise<unknown>[] = [];
  readonly returned: Promise<Returned>;
  return: (value: Returned) => void = () => {};

  constructor(request: Decoded<"SolveRequest">) {
    const { exporter, exporterAttributes, exporters, session } = request;
    const old = exporter === "" ? [] : [{ type: exporter, attributes: exporterAttributes }];
    this.outputs = exporters.length > 0 ? exporters : old;
    this.session = session;
    const exports = request.cache?.exports ?? [];
    this.cacheExports = exports.filter(({ type }) => type !== "inline");
    this.tellsSteps = exports.length > 0;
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
  readonly #waiting = new Set<() => void>();

  constructor(context: ApiContext, sessions: Sessions) {
    this.#context = context;
    this.#sessions = sessions;
  }

  /** Runs from the begin of a build until its outputs are made. */
  async solve(request: Decoded<"SolveRequest">, call: Call): Promise<Encodable<"SolveResponse">> {
    const { ref, frontend, options, inputs } = request;
    const progress = this.progress(ref);
    const solve = new Solve(request);
    const end = () => solve.ended.abort();
    call.signal.addEventListener("abort", end);
    try {
      refuseUnsupported(request);
      this.#open.set(ref, solve);
      for (const wake of [...this.#waiting]) wake();
      let id = "";
      if (frontend === "") {
        const { error, result } = await unlessEnded(solve.returned, solve.ended.signal);
        if (error !== null) throw new RpcError(error.code, error.message, error.details);
        id = result?.ref?.id ?? "";
      } else {
        id = await this.#build(solve, progress, frontend, options, inputs);
      }
      const built = solve.built.get(id);
      // Clients that only ask what this builder can do return nothing.
      if (built === undefined) return {};
      const session = await this.#sessions.get(solve.session);
      const { backend } = this.#context;
      const { signal } = solve.ended;
      const parts = { image: built.image, session, backend, progress, signal };
      const values = await exportOutputs(solve.outputs, parts);
      return { values: { ...values, ...(await exportCache(solve.cacheExports, parts)) } };
    } finally {
      call.signal.removeEventListener("abort", end);
      for (const { finish } of solve.built.values()) finish();
      await Promise.allSettled(solve.running);
      solve.ended.abort();
      this.#open.delete(ref);
      await progress.end();
    }
  }

  /** Carries out a Dockerfile for an open build. */
  async frontend(
    ref: string,
    { frontend, options, inputs, definition }: Decoded<"FrontendRequest">,
  ): Promise<Encodable<"FrontendResponse">> {
    const solve = await this.#get(ref);
    if (frontend === "") {
      if (definition !== null && isRemoteContext(definition)) {
        return { result: { ref: { id: remoteContextRef, definition } } };
      }
      const image = definition === null ? null : imageIn(definition);
      if (image === null) throw onlyDockerfiles("a definition");
      return { result: { ref: { id: "", definition: definitionOf(image) } } };
    }
    if (options["requestid"] !== undefined) {
      return { result: { metadata: await this.#read(solve, this.progress(ref), options) } };
    }
    const id = await this.#build(solve, this.progress(ref), frontend, options, inputs);
    const image = solve.built.get(id)?.image.id ?? "";
    return { result: { ref: { id, definition: definitionOf(image) } } };
  }

  /** Buildx looks for a policy file before it builds a remote context. This builder evaluates no policies, so it reports none. */
  statFile({ ref, path }: Decoded<"StatFileRequest">): never {
    if (ref !== remoteContextRef) throw onlyDockerfiles("reading a file of a result");
    throw failure("not-found", `${path} not found: build policies are not supported`);
  }

  async return(ref: string, value: Returned): Promise<void> {
    (await this.#get(ref)).return(value);
  }

  /** Waits until the build is open. */
  async opened(ref: string): Promise<void> {
    await this.#get(ref);
  }

  /** The progress of a build, which may be asked for before it is open. */
  progress(ref: string): BuildProgress {
    const known = this.#progress.get(ref);
    if (known !== undefined) return known;
    const progress = new BuildProgress(ref, () => this.#context.clock.now());
    this.#progress.set(ref, progress);
    const [oldest] = this.#progress.keys();
    if (this.#progress.size > endedMax && oldest !== undefined && !this.#open.has(oldest)) {
      this.#progress.delete(oldest);
    }
    return progress;
  }

  /** Answers the reference of the built image, which stays while `solve` is open. */
  async #build(
    solve: Solve,
    progress: BuildProgress,
    frontend: string,
    options: FrontendOptions,
    inputs: Readonly<Record<string, Decoded<"Definition">>>,
  ): Promise<string> {
    // The gateway frontend runs the image that `source` names, which the builder checks.
    const isGateway = frontend === "gateway.v0" && options["source"] !== undefined;
    if (frontend !== "dockerfile.v0" && !isGateway)
      throw onlyDockerfiles(`the frontend ${frontend}`);
    checkOutputs(solve.outputs);
    checkCacheExports(solve.cacheExports);
    const { backend } = this.#context;
    const { cpus, cgroupVersion } = await backend.system.info();
    const images = new Map(
      Object.entries(inputs).flatMap(([name, input]) => {
        const image = imageIn(input);
        return image === null ? [] : [[name, image] as const];
      }),
    );
    const asked = readSolveOptions(options, images, { cpus, cgroupVersion });
    const client = await this.#client(solve, options);
    const session = await this.#sessions.get(solve.session);
    const cacheDirectories = localCaches(options).map(({ path, digest }) => ({
      digest,
      blobs: session.directory(`local:${path}`),
    }));
    const { signal } = solve.ended;
    return await new Promise((resolve, reject) => {
      const take = (image: BuiltImage) =>
        new Promise<void>((finish) => {
          const id = randomUUID();
          solve.built.set(id, { image, finish });
          // The client of an ended build will not finish it.
          if (signal.aborted) finish();
          signal.addEventListener("abort", () => finish(), { once: true });
          resolve(id);
        });
      const tellsSteps = asked.tellsSteps || solve.tellsSteps;
      const context = nothing();
      const request = { ...asked, cacheDirectories, tellsSteps, context, client, take, signal };
      const running = backend.builds
        .build(request, (line) => progress.report(line))
        .then((outcome) => {
          if ("message" in outcome) throw failure("invalid", outcome.reason);
        })
        .catch((error: unknown) => reject(placed(error, progress.place)));
      solve.running.push(running);
    });
  }

  /** Answers a question about the Dockerfile, without a build. */
  async #read(
    solve: Solve,
    progress: BuildProgress,
    { requestid, ...options }: FrontendOptions,
  ): Promise<Readonly<Record<string, Uint8Array>>> {
    const { backend } = this.#context;
    const { cpus, cgroupVersion } = await backend.system.info();
    const asked = readSolveOptions(options, new Map(), { cpus, cgroupVersion });
    const client = await this.#client(solve, options);
    const { signal } = solve.ended;
    const request = { ...asked, context: nothing(), client, take: null, signal };
    const tell = (line: BuildLine) => progress.report(line);
    if (requestid === "frontend.lint") {
      return lintResult(await backend.builds.check(request, tell));
    }
    if (requestid === "frontend.outline") {
      return outlineResult(await backend.builds.describe(request, tell));
    }
    if (requestid === "frontend.targets") {
      return targetsResult(await backend.builds.describe(request, tell));
    }
    throw failure("not-implemented", `the request ${requestid} is not supported`);
  }

  async #client(solve: Solve, options: FrontendOptions): Promise<BuildClient> {
    const own = await this.#sessions.get(solve.session);
    own.signal.addEventListener("abort", () => solve.ended.abort());
    // Builds of one command may share the directories of one of them.
    const holders = new Map<string, ClientSession>();
    for (const [name, value] of Object.entries(options)) {
      if (!name.startsWith("local-sessionid:")) continue;
      holders.set(name.slice("local-sessionid:".length), await this.#sessions.get(value));
    }
    return {
      files: (directory, wanted) => (holders.get(directory) ?? own).files(directory, wanted),
      upload: (address) => own.upload(address),
      secret: (id) => own.secret(id),
      hasAgent: (id) => own.hasAgent(id),
      agent: (id) => own.agent(id),
      credentials: (domain) => own.credentials(domain),
    };
  }

  async #get(ref: string): Promise<Solve> {
    const found = this.#open.get(ref);
    if (found !== undefined) return found;
    return await new Promise((resolve, reject) => {
      const look = () => {
        const solve = this.#open.get(ref);
        if (solve === undefined) return;
        end();
        resolve(solve);
      };
      const end = () => {
        clearTimeout(late);
        this.#waiting.delete(look);
      };
      const late = setTimeout(() => {
        end();
        reject(failure("not-found", `no such build: ${ref}`));
      }, solveWaitMs);
      this.#waiting.add(look);
    });
  }
}

async function* nothing(): AsyncGenerator<Uint8Array> {}

function refuseUnsupported(request: Decoded<"SolveRequest">): void {
  if (request.definition !== null) throw onlyDockerfiles("a definition");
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

function onlyDockerfiles(what: string): Error {
  return failure("not-implemented", `${what} is not supported; this builder builds Dockerfiles`);
}

async function unlessEnded<T>(value: Promise<T>, signal: AbortSignal): Promise<T> {
  let stop = () => {};
  const ended = new Promise<never>((_resolve, reject) => {
    stop = () => reject(failure("unavailable", "the client has gone"));
    if (signal.aborted) stop();
    signal.addEventListener("abort", stop, { once: true });
  });
  try {
    return await Promise.race([value, ended]);
  } finally {
    signal.removeEventListener("abort", stop);
  }
}

/** The failure with the lines that it is about, which clients show. */
function placed(error: unknown, place: BuildPlace | null): RpcError {
  const { code, message, details } = toRpcError(error);
  if (place === null) return new RpcError(code, message, details);
  const { file, first, last } = place;
  const source = {
    info: {
      filename: file,
      data: Buffer.from(excerptOf(place)).toString("base64"),
      language: "Dockerfile",
    },
    ranges: [{ start: { line: first }, end: { line: last } }],
  };
  const value = Buffer.from(JSON.stringify(source));
  return new RpcError(code, message, [...details, { type: sourceDetail, value }]);
}

/** Returns the Dockerfile for an error. In a long one, lines that clients do not quote are emptied, so line numbers stay. */
function excerptOf({ text, first, last }: BuildPlace): string {
  if (text.length <= wholeSourceLengthMax) return text;
  return text
    .split("\n", last + quotedLines)
    .map((line, at) => (at + 1 < first - quotedLines ? "" : abbreviate(line)))
    .join("\n");
}

/** A built image in the form in which clients hand results on: an operation, and one that names it as the end. */
function definitionOf(image: string): Encodable<"Definition"> {
  const source = encode("Operation", { source: { identifier: `${builtScheme}${image}` } });
  const digest = `sha256:${createHash("sha256").update(source).digest("hex")}`;
  const end = encode("Operation", { inputs: [{ digest, index: 0 }] });
  return { operations: [source, end], metadata: { [digest]: new Uint8Array() } };
}

/** The id of the image that a definition of ours means; null: it is another's. */
function imageIn({ operations }: Decoded<"Definition">): string | null {
  for (const bytes of operations) {
    const identifier = decode("Operation", bytes).source?.identifier ?? "";
    if (identifier.startsWith(builtScheme)) return identifier.slice(builtScheme.length);
  }
  return null;
}
