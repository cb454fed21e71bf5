/** Describes a client's job in the terms of the node's builder. */

import { readCreateRequest } from "../../../api/convert/create-container.ts";
import type { HostCapabilities } from "../../../api/convert/host-resources.ts";
import type { BuildClient, BuildFile, BuildRequest } from "../../../backend/builds.ts";
import { failure } from "../../../lib/errors.ts";
import { projectLabel } from "../../../model/image.ts";
import { RetryableFailure } from "../channel.ts";
import { type BuildJob, type FileEntry, mainContext } from "../model/messages.ts";

const dockerfileName = "Dockerfile";
const readAheadCount = 16;
const namedPrefix = "named-";
/** Owners and the other permission bits differ between two clones of a repository. */
const modes = { directory: 0o040755, file: 0o100644, executable: 0o100755, link: 0o120777 };

export interface SourceFiles {
  /** Receives the source when it is first called. */
  list(context: string): Promise<readonly FileEntry[]>;
  read(entry: FileEntry): AsyncIterable<Uint8Array>;
  /** Every file gets this time, because caches and compilers take an old one for unchanged content. */
  readonly nowMs: number;
}

export function describeBuild(
  stack: string,
  job: BuildJob,
  files: SourceFiles,
  capabilities: HostCapabilities,
): Omit<BuildRequest, "take" | "signal" | "platform"> {
  const { dockerfile, contexts, args, labels, target, ...settings } = job.definition;
  const main = contexts[mainContext];
  const named = Object.entries(contexts).filter(([name]) => name !== mainContext);
  const hostConfig = {
    NetworkMode: settings.network,
    ExtraHosts: settings.extraHosts,
    ShmSize: settings.shmBytes,
    Ulimits: settings.ulimits.map(({ name, soft, hard }) => ({
      Name: name,
      Soft: soft,
      Hard: hard,
    })),
  };
  const hostname = args["BUILDKIT_SANDBOX_HOSTNAME"] ?? "";
  // Each step supplies its own image.
  const container = { Image: "scratch", Hostname: hostname, HostConfig: hostConfig };
  return {
    context: (async function* () {})(),
    client: createClient(job, files),
    remote: main?.kind === "url" ? main.url : "",
    dockerfile: "path" in dockerfile ? dockerfile.path : dockerfileName,
    sendsDockerfile: "text" in dockerfile,
    contexts: new Map(
      named.map(([name, context]) => {
        if (context.kind === "files") return [name, `local:${namedPrefix}${name}`];
        return [name, context.kind === "url" ? context.url : `docker-image://${context.image}`];
      }),
    ),
    tags: [],
    args: new Map(Object.entries(args)),
    // The label also keeps two stacks from sharing an image.
    labels: { ...labels, [projectLabel]: stack },
    target,
    usesCache: job.usesCache,
    uncachedStages: [],
    cacheImages: job.cacheFrom,
    embedsCache: false,
    alwaysPull: job.alwaysPull,
    credentials: new Map(),
    container: readCreateRequest(container, capabilities).request,
  };
}

function createClient({ definition, secrets }: BuildJob, files: SourceFiles): BuildClient {
  const toFile = (entry: FileEntry, content: BuildFile["content"]): BuildFile => {
    const [path, kind, sizeBytes, value] = entry;
    const link = kind === "link" ? value : "";
    const fixed = { uid: 0, gid: 0, modifiedMs: files.nowMs, device: [0, 0] } as const;
    return { ...fixed, path, mode: modes[kind], sizeBytes, link, content };
  };
  const toTextFile = (path: string, text: string) =>
    toFile([path, "file", Buffer.byteLength(text), ""], async function* () {
      yield Buffer.from(text);
    });
  const unsupported = (): never => {
    throw failure(
      "not-implemented",
      "a build on the swarm has no connection to the client's programs",
    );
  };
  return {
    async *files(directory, { paths, needsAll = false }) {
      if (directory === "dockerfile") {
        if (!("text" in definition.dockerfile)) return;
        yield toTextFile(dockerfileName, definition.dockerfile.text);
        // The client has already left out the ignored files.
        yield toTextFile(`${dockerfileName}.dockerignore`, "");
        return;
      }
      const name = directory === "context" ? mainContext : directory.slice(namedPrefix.length);
      const context = definition.contexts[name];
      const selected = context?.kind === "files" ? context.paths : null;
      if (selected !== null && (needsAll || paths.some((path) => !selected.includes(path)))) {
        const message = "the build reads files that the Dockerfile does not name";
        throw new RetryableFailure(message, { with: "whole-context" });
      }
      const entries = await files.list(name);
      for (let start = 0; start < entries.length; start += readAheadCount) {
        // Reading a small file begins at once, so the files of a batch are read side by side.
        const batch = entries.slice(start, start + readAheadCount);
        for (const [entry, content] of batch.map((one) => [one, files.read(one)] as const))
          yield toFile(entry, () => content);
      }
    },
    upload: unsupported,
    secret: async (id) =>
      Object.hasOwn(secrets, id) ? Buffer.from(secrets[id] ?? "", "base64") : null,
    hasAgent: async () => false,
    agent: unsupported,
    credentials: async () => null,
  };
}
