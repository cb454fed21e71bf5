/** The source of a build: the text of its Dockerfile at once, its files when a step needs them. */

import { mkdir } from "node:fs/promises";
import type { BuildClient, BuildRequest } from "../../backend/builds.ts";
import type { NativeCore } from "../../engine/native-core.ts";
import { fileArchive } from "../../io/tar/tar-files.ts";
import { failure } from "../../lib/errors.ts";
import { maskCredentials } from "../../lib/url-credentials.ts";
import { sourceText } from "../dockerfile/source-text.ts";
import { compressionOf } from "../format/compression.ts";
import type { Downloader } from "../registry-client/http/download.ts";
import { peeked } from "../store/content/archive-spool.ts";
import {
  type BuildContext,
  dockerfileOf,
  textBytesMax,
  unpackFiles,
  withoutIgnored,
} from "./context.ts";
import { fetchRepository } from "./git.ts";
import { isAddress, isGitAddress } from "./remote.ts";
import type { BuildReport } from "./report.ts";

const tarHeadBytes = 512;

export interface BuildSource {
  readonly dockerfile: string;
  /** The context; of a client's directory only what `paths` name, or all of it for null. */
  files(paths: readonly string[] | null): Promise<BuildContext>;
}
export interface SourceParts {
  readonly native: NativeCore;
  readonly downloader: Downloader;
  /** A new directory of the build's own. */
  readonly place: () => string;
  readonly report: BuildReport;
}

/** Finds the Dockerfile of a build. */
export async function openSource(request: BuildRequest, parts: SourceParts): Promise<BuildSource> {
  const { client, remote, dockerfile, sendsDockerfile } = request;
  const sent =
    client !== null && sendsDockerfile ? await sentDockerfile(client, dockerfile, parts) : null;
  if (client !== null && remote === "") {
    if (sent === null) throw failure("invalid", "the client sends no Dockerfile");
    return clientSource(client, sent, parts);
  }
  const { text, context } = await fetchedContext(request, parts);
  if (text !== null) return { dockerfile: text, files: async () => context };
  const own = sent?.text ?? (await dockerfileOf(context.directory, dockerfile));
  // Docker's command has left these files out already, but for the two that the builder itself reads.
  const left = await withoutIgnored(context, dockerfile, request.signal);
  return { dockerfile: own, files: async () => left };
}

/** The files that came with the request or from an address; `text` when that is a Dockerfile alone. */
async function fetchedContext(
  { args, client, remote, context, signal }: BuildRequest,
  { native, downloader, place, report }: SourceParts,
): Promise<{ readonly text: string | null; readonly context: BuildContext }> {
  const directory = place();
  const unpacked = async (archive: AsyncIterable<Uint8Array>) => {
    return { text: null, context: await unpackFiles(native, archive, directory) };
  };
  if (remote === "") return await unpacked(context);
  if (client !== null && remote.startsWith("http://buildkit-session/")) {
    return await report.step("[internal] load remote build context", () =>
      unpacked(report.transfer("transferring context:", client.upload(remote))),
    );
  }
  if (isGitAddress(remote)) {
    const shown = isAddress(remote) ? maskCredentials(remote) : remote;
    return await report.step(`[internal] load git source ${shown}`, async () => {
      const keepsHistory = /^(1|t|true)$/i.test(args.get("BUILDKIT_CONTEXT_KEEP_GIT_DIR") ?? "");
      const files = await fetchRepository(downloader, remote, directory, keepsHistory, signal);
      return { text: null, context: { directory: files, digests: null } };
    });
  }
  return await report.step(`[internal] load remote build context`, async () => {
    const { body } = await downloader.open(remote, signal);
    // Servers send Dockerfiles and archives under any content type, so the content decides.
    const { head, all } = await peeked(
      report.transfer("transferring context:", body),
      tarHeadBytes,
    );
    if (isArchive(head)) return await unpacked(all);
    await mkdir(directory, { mode: 0o755 });
    const text = sourceText(await whole(all));
    return { text, context: { directory, digests: null } };
  });
}

function isArchive(head: Uint8Array): boolean {
  if (compressionOf(head) !== "none") return true;
  // Every tar header has NUL bytes, and no Dockerfile has.
  return head.byteLength >= tarHeadBytes && head.subarray(0, tarHeadBytes).includes(0);
}

interface SentDockerfile {
  readonly text: string;
  /** Its own ignore file; null: there is none. */
  readonly ignore: string | null;
}

async function sentDockerfile(
  client: BuildClient,
  dockerfile: string,
  { report }: SourceParts,
): Promise<SentDockerfile> {
  const name = dockerfile || "Dockerfile";
  return await report.step(`[internal] load build definition from ${name}`, async () => {
    const paths = [name, `${name}.dockerignore`];
    // As docker: some editors and systems change the case.
    if (name === "Dockerfile") paths.push("dockerfile");
    const found = await sentTexts(client, "dockerfile", paths, report, "transferring dockerfile:");
    const text = found.get(name) ?? found.get("dockerfile");
    if (text === undefined) {
      throw failure(
        "invalid",
        `failed to read dockerfile: open ${name}: no such file or directory`,
      );
    }
    return { text, ignore: found.get(`${name}.dockerignore`) ?? null };
  });
}

async function sentTexts(
  client: BuildClient,
  directory: string,
  paths: readonly string[],
  report: BuildReport,
  part: string,
): Promise<ReadonlyMap<string, string>> {
  const found = new Map<string, string>();
  for await (const file of client.files(directory, { paths, ignored: [] })) {
    if (!paths.includes(file.path)) continue;
    if (file.sizeBytes > textBytesMax) {
      throw failure("invalid", `${file.path} has more than ${textBytesMax} bytes`);
    }
    found.set(file.path, sourceText(await whole(report.transfer(part, file.content()))));
  }
  return found;
}

function clientSource(client: BuildClient, sent: SentDockerfile, parts: SourceParts): BuildSource {
  const { native, place, report } = parts;
  let ignored: readonly string[] | null = null;
  const patterns = async () => {
    const text =
      sent.ignore ??
      (await report.step("[internal] load .dockerignore", async () => {
        const name = ".dockerignore";
        const found = await sentTexts(client, "context", [name], report, "transferring context:");
        return found.get(name) ?? "";
      }));
    const lines = text.split("\n").filter((line) => !line.startsWith("#"));
    return lines.map((line) => line.trim()).filter((line) => line !== "");
  };
  let known: { readonly paths: readonly string[] | null; readonly context: BuildContext } | null =
    null;
  return {
    dockerfile: sent.text,
    async files(paths) {
      // A build asks for one list of paths, or for everything.
      const isThere = known?.paths === null || known?.paths === paths;
      if (known !== null && isThere) return known.context;
      ignored ??= await patterns();
      const wanted = { paths: paths ?? [], ignored };
      const context = await report.step("[internal] load build context", async () => {
        const archive = fileArchive(client.files("context", wanted));
        const bytes = report.transfer("transferring context:", archive);
        return await unpackFiles(native, bytes, place());
      });
      known = { paths, context };
      return context;
    },
  };
}

/** The files of one of the contexts that a build has besides its own: `local:NAME`, or an address. */
export async function namedFiles(
  request: BuildRequest,
  name: string,
  value: string,
  parts: SourceParts,
): Promise<BuildContext> {
  const { client } = request;
  const { native, place, report } = parts;
  if (client === null || !value.startsWith("local:")) {
    return (await fetchedContext({ ...request, remote: value }, parts)).context;
  }
  const directory = value.slice("local:".length);
  return await report.step(`[context ${name}] load from client`, async () => {
    const archive = fileArchive(client.files(directory, { paths: [], ignored: [] }));
    return await unpackFiles(native, report.transfer(`transferring ${name}:`, archive), place());
  });
}

async function whole(bytes: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  for await (const chunk of bytes) {
    size += chunk.byteLength;
    if (size > textBytesMax) {
      throw failure(
        "invalid",
        `the file is not an archive, and a Dockerfile has at most ${textBytesMax} bytes`,
      );
    }
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}
