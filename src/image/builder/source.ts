/**
 * The source of a build. The Dockerfile is loaded immediately, and the context files when a step
 * needs them.
 */

import { mkdir } from "node:fs/promises";
import type { BuildClient, BuildRequest } from "../../backend/builds.ts";
import type { Downloader } from "../../io/http-client/download.ts";
import { fileArchive } from "../../io/tar/tar-files.ts";
import { failure } from "../../lib/errors.ts";
import { maskCredentials } from "../../lib/url-credentials.ts";
import { readIgnoreFile } from "../../specs/dockerfile/ignore.ts";
import { decodeSourceText } from "../../specs/dockerfile/source-text.ts";
import { detectCompression } from "../../specs/image/compression.ts";
import type { NativeCore } from "../../wire/native-core.ts";
import { peekStream } from "../store/content/archive-spool.ts";
import {
  applyDockerignore,
  type BuildContext,
  readContextDockerfile,
  textBytesMax,
  unpackFiles,
} from "./context.ts";
import { fetchRepository } from "./git.ts";
import { isGitAddress, isHttpUrl } from "./remote.ts";
import type { BuildReport } from "./report.ts";

const tarHeadBytes = 512;

export interface BuildSource {
  readonly dockerfile: string;
  /**
   * Loads the context. From a client directory, only `paths` are transferred, or all files if
   * `paths` is null.
   */
  files(paths: readonly string[] | null): Promise<BuildContext>;
}
export interface SourceDependencies {
  readonly native: NativeCore;
  readonly downloader: Downloader;
  /** Returns the path for a new temporary directory of this build. */
  readonly newDirectory: () => string;
  readonly report: BuildReport;
}

/** Opens the source of a build and loads its Dockerfile. */
export async function openSource(
  request: BuildRequest,
  dependencies: SourceDependencies,
): Promise<BuildSource> {
  const { client, remote, dockerfile, sendsDockerfile } = request;
  const clientDockerfile =
    client !== null && sendsDockerfile
      ? await loadClientDockerfile(client, dockerfile, dependencies)
      : null;
  if (client !== null && remote === "") {
    if (clientDockerfile === null) throw failure("invalid", "the client did not send a Dockerfile");
    return clientSource(client, clientDockerfile, dependencies);
  }
  const { text, context } = await fetchContext(request, dependencies);
  if (text !== null) return { dockerfile: text, files: async () => context };
  const dockerfileText =
    clientDockerfile?.text ?? (await readContextDockerfile(context.directory, dockerfile));
  // The Docker CLI has already excluded the ignored files, except for the Dockerfile and
  // `.dockerignore`.
  const filtered = await applyDockerignore(context, dockerfile, request.signal);
  return { dockerfile: dockerfileText, files: async () => filtered };
}

/**
 * Loads the context from the request body or a URL. `text` is set if the URL serves a plain
 * Dockerfile.
 */
async function fetchContext(
  { args, client, remote, context, signal }: BuildRequest,
  { native, downloader, newDirectory, report }: SourceDependencies,
): Promise<{ readonly text: string | null; readonly context: BuildContext }> {
  const directory = newDirectory();
  const unpack = async (archive: AsyncIterable<Uint8Array>) => {
    return { text: null, context: await unpackFiles(native, archive, directory) };
  };
  if (remote === "") return await unpack(context);
  if (client !== null && remote.startsWith("http://buildkit-session/")) {
    return await report.step("[internal] load remote build context", () =>
      unpack(report.trackTransfer("transferring context:", client.upload(remote))),
    );
  }
  if (isGitAddress(remote)) {
    const maskedUrl = isHttpUrl(remote) ? maskCredentials(remote) : remote;
    return await report.step(`[internal] load git source ${maskedUrl}`, async () => {
      const keepsHistory = /^(1|t|true)$/i.test(args.get("BUILDKIT_CONTEXT_KEEP_GIT_DIR") ?? "");
      const files = await fetchRepository(
        downloader,
        remote,
        directory,
        { keepsHistory, commit: null },
        signal,
      );
      return { text: null, context: { directory: files, digests: null } };
    });
  }
  return await report.step(`[internal] load remote build context`, async () => {
    const { body } = await downloader.open(remote, signal);
    // Servers send Dockerfiles and archives with any content type, so detect the format from the
    // first bytes.
    const { head, all: fullStream } = await peekStream(
      report.trackTransfer("transferring context:", body),
      tarHeadBytes,
    );
    if (isArchive(head)) return await unpack(fullStream);
    await mkdir(directory, { mode: 0o755 });
    const text = decodeSourceText(await readAll(fullStream));
    return { text, context: { directory, digests: null } };
  });
}

function isArchive(head: Uint8Array): boolean {
  if (detectCompression(head) !== "none") return true;
  // Every tar header contains NUL bytes, and a Dockerfile never does.
  return head.byteLength >= tarHeadBytes && head.subarray(0, tarHeadBytes).includes(0);
}

interface ClientDockerfile {
  readonly text: string;
  /** The content of the Dockerfile-specific ignore file, or null if there is none. */
  readonly ignore: string | null;
}

async function loadClientDockerfile(
  client: BuildClient,
  dockerfile: string,
  { report }: SourceDependencies,
): Promise<ClientDockerfile> {
  const name = dockerfile || "Dockerfile";
  return await report.step(`[internal] load build definition from ${name}`, async () => {
    const paths = [name, `${name}.dockerignore`];
    // Like Docker, accept the lowercase name, because some editors and systems change the case.
    if (name === "Dockerfile") paths.push("dockerfile");
    const textFiles = await loadClientTextFiles(
      client,
      "dockerfile",
      paths,
      report,
      "transferring dockerfile:",
    );
    const text = textFiles.get(name) ?? textFiles.get("dockerfile");
    if (text === undefined) {
      throw failure(
        "invalid",
        `failed to read dockerfile: open ${name}: no such file or directory`,
      );
    }
    return { text, ignore: textFiles.get(`${name}.dockerignore`) ?? null };
  });
}

async function loadClientTextFiles(
  client: BuildClient,
  directory: string,
  paths: readonly string[],
  report: BuildReport,
  progressLabel: string,
): Promise<ReadonlyMap<string, string>> {
  const textFiles = new Map<string, string>();
  for await (const file of client.files(directory, { paths, ignored: [] })) {
    if (!paths.includes(file.path)) continue;
    if (file.sizeBytes > textBytesMax) {
      throw failure("invalid", `${file.path} exceeds the limit of ${textBytesMax} bytes`);
    }
    textFiles.set(
      file.path,
      decodeSourceText(await readAll(report.trackTransfer(progressLabel, file.content()))),
    );
  }
  return textFiles;
}

function clientSource(
  client: BuildClient,
  clientDockerfile: ClientDockerfile,
  dependencies: SourceDependencies,
): BuildSource {
  const { native, newDirectory, report } = dependencies;
  let ignored: readonly string[] | null = null;
  const loadIgnorePatterns = async () => {
    const text =
      clientDockerfile.ignore ??
      (await report.step("[internal] load .dockerignore", async () => {
        const name = ".dockerignore";
        const textFiles = await loadClientTextFiles(
          client,
          "context",
          [name],
          report,
          "transferring context:",
        );
        return textFiles.get(name) ?? "";
      }));
    return readIgnoreFile(text);
  };
  let loaded: { readonly paths: readonly string[] | null; readonly context: BuildContext } | null =
    null;
  return {
    dockerfile: clientDockerfile.text,
    async files(paths) {
      // A build requests either one fixed list of paths or the whole context.
      const isLoaded = loaded?.paths === null || loaded?.paths === paths;
      if (loaded !== null && isLoaded) return loaded.context;
      ignored ??= await loadIgnorePatterns();
      const fileSelection = { paths: paths ?? [], ignored, needsAll: paths === null };
      const context = await report.step("[internal] load build context", async () => {
        const archive = fileArchive(client.files("context", fileSelection));
        const bytes = report.trackTransfer("transferring context:", archive);
        return await unpackFiles(native, bytes, newDirectory());
      });
      loaded = { paths, context };
      return context;
    },
  };
}

/** Loads a named build context. `value` is `local:NAME` or a URL. */
export async function loadNamedContext(
  request: BuildRequest,
  name: string,
  value: string,
  dependencies: SourceDependencies,
): Promise<BuildContext> {
  const { client } = request;
  const { native, newDirectory, report } = dependencies;
  if (client === null || !value.startsWith("local:")) {
    return (await fetchContext({ ...request, remote: value }, dependencies)).context;
  }
  const directory = value.slice("local:".length);
  return await report.step(`[context ${name}] load from client`, async () => {
    const paths = [".dockerignore"];
    const texts = await loadClientTextFiles(
      client,
      directory,
      paths,
      report,
      "transferring rules:",
    );
    const ignored = readIgnoreFile(texts.get(".dockerignore") ?? "");
    const archive = fileArchive(client.files(directory, { paths: [], ignored }));
    return await unpackFiles(
      native,
      report.trackTransfer(`transferring ${name}:`, archive),
      newDirectory(),
    );
  });
}

async function readAll(bytes: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  for await (const chunk of bytes) {
    size += chunk.byteLength;
    if (size > textBytesMax) {
      throw failure(
        "invalid",
        `the file is not an archive and exceeds the Dockerfile size limit of ${textBytesMax} bytes`,
      );
    }
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}
