/**
 * Exports the result of a build, either as requested with `docker build --output` or to the image
 * store by default.
 */

import type { Backend } from "../../backend/backend.ts";
import type { BuiltImage } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import { type BuildProgress, ExportReport } from "./progress.ts";
import type { ClientSession } from "./session.ts";

export interface Output {
  readonly type: string;
  readonly attributes: Readonly<Record<string, string>>;
}
/**
 * Attributes that are handled by the client or have no effect here. The image store always unpacks,
 * and an image has only one digest and no attestations.
 */
const ignoredAttributes = new Set([
  "attestation-inline",
  "buildinfo",
  "buildinfo-attrs",
  "dest",
  "mode",
  "oci-mediatypes",
  "prefer-image-digest",
  "unpack",
]);
/** Boolean attributes that are supported only with their default value. */
const fixedBooleans: ReadonlyMap<string, boolean> = new Map([
  ["force-compression", false],
  ["name-canonical", false],
  ["oci-artifact", false],
  ["platform-split", false],
  ["push-by-digest", false],
  ["registry.insecure", false],
  ["rewrite-timestamp", false],
  ["store", true],
]);

interface ExportContext {
  readonly image: BuiltImage;
  /**
   * Null if the client did not open a session, in which case the result can only go to the image
   * store.
   */
  readonly session: ClientSession | null;
  readonly backend: Backend;
  readonly progress: BuildProgress;
  readonly signal: AbortSignal;
}

/** Parses a boolean attribute as BuildKit does: an empty value means true. */
function isTrue(value: string | undefined): boolean {
  return value !== undefined && /^(|1|t|true)$/i.test(value);
}

export function requireSession<T>(session: T | null): T {
  if (session !== null) return session;
  throw failure(
    "invalid",
    "the build requires a client session, but the request does not specify one",
  );
}

/**
 * Rejects unsupported output types and options before the build starts, so that it does not fail at
 * the end.
 */
export function checkOutputs(outputs: readonly Output[]): void {
  for (const { type, attributes } of outputs) {
    if (!["moby", "image", "docker", "oci", "tar", "local"].includes(type)) {
      throw failure("not-implemented", `the output type=${type} is not supported`);
    }
    for (const [name, value] of Object.entries(attributes)) {
      if (ignoredAttributes.has(name) || name === "name" || name === "tar") continue;
      if (fixedBooleans.get(name) === isTrue(value)) continue;
      if (name === "push" && (type === "moby" || type === "image" || !isTrue(value))) continue;
      // Compose 2 asks to load the image. The client itself loads an archive of the type docker.
      if (name === "load" && ["moby", "image", "docker"].includes(type) === isTrue(value)) continue;
      // The layers in these archives are always uncompressed.
      const isArchive = type === "docker" || type === "oci";
      const isUncompressed = isArchive && attributes["compression"] === "uncompressed";
      if (isUncompressed && (name === "compression" || name === "force-compression")) continue;
      throw failure("not-implemented", `the output option ${name}=${value} is not supported`);
    }
  }
}

export function checkCacheExports(exports: readonly Output[]): void {
  for (const { type, attributes } of exports) {
    if (type === "local") {
      if (!attributes["dest"]) throw failure("invalid", "--cache-to type=local needs a dest");
      continue;
    }
    if (type !== "registry") {
      throw failure("not-implemented", `--cache-to type=${type} is not supported`);
    }
    if (!attributes["ref"]) throw failure("invalid", "--cache-to type=registry needs a ref");
  }
}

/**
 * Implements `--cache-to`: pushes the image, which includes the cache metadata of its steps, or
 * writes it to a directory on the client. Returns the values for the solve response.
 */
export async function exportCache(
  exports: readonly Output[],
  context: ExportContext,
): Promise<Readonly<Record<string, string>>> {
  const values: Record<string, string> = {};
  for (const [index, { type, attributes }] of exports.entries()) {
    const report = new ExportReport(context.progress, `cache ${index}`);
    // The progress output shows the error even if it is ignored.
    const rethrowUnlessIgnored = (error: unknown) => {
      if (!isTrue(attributes["ignore-error"])) throw error;
    };
    if (type === "local") {
      await report
        .step("exporting cache to client directory", async () => {
          const directory = requireSession(context.session).directory(
            `local:${attributes["dest"]}`,
          );
          values["cache.manifest"] = JSON.stringify(await context.image.storeIn(directory));
        })
        .catch(rethrowUnlessIgnored);
      continue;
    }
    const name = attributes["ref"] ?? "";
    const exported = report.step("exporting cache to registry", async () => {
      await context.image.name(name);
      await push(name, context, report);
    });
    await exported.catch(rethrowUnlessIgnored);
  }
  return values;
}

/** Exports all outputs and returns the values for the solve response. */
export async function exportOutputs(
  outputs: readonly Output[],
  context: ExportContext,
): Promise<Readonly<Record<string, string>>> {
  const { image } = context;
  const names: string[] = [];
  let descriptor = "";
  for (const [index, output] of outputs.entries()) {
    if (isDirectory(output)) {
      const report = new ExportReport(context.progress, `output ${index}`);
      await report.step(`exporting to ${output.type} image format`, async () => {
        const manifestDescriptor = await image.storeIn(
          requireSession(context.session).directory("export"),
        );
        descriptor = Buffer.from(JSON.stringify(manifestDescriptor)).toString("base64");
      });
      names.push(...getTags(output));
    } else names.push(...(await exportOutput(index, output, context)));
  }
  return {
    "containerimage.digest": image.id,
    "containerimage.config.digest": image.id,
    ...(descriptor !== "" && { "containerimage.descriptor": descriptor }),
    ...(names.length > 0 && { "image.name": names.join(",") }),
  };
}

/** Returns whether the output writes the image as a directory instead of an archive. */
function isDirectory({ type, attributes }: Output): boolean {
  return (type === "docker" || type === "oci") && attributes["tar"] === "false";
}

/** Returns the names that the outputs give the image on this node. */
export function listStoredNames(outputs: readonly Output[]): readonly string[] {
  return outputs.filter(({ type }) => type === "moby" || type === "image").flatMap(getTags);
}

function getTags({ attributes }: Output): readonly string[] {
  return (attributes["name"] ?? "").split(",").filter((name) => name !== "");
}

async function exportOutput(
  index: number,
  output: Output,
  { image, session, backend, progress, signal }: ExportContext,
): Promise<readonly string[]> {
  const report = new ExportReport(progress, `output ${index}`);
  const { type, attributes } = output;
  const tags = getTags(output);
  if (type === "local") {
    await report.step("exporting to client directory", () =>
      report.subtask("copying files", () =>
        image.withFiles((files) => requireSession(session).sendFiles(index, files)),
      ),
    );
    return [];
  }
  if (type === "tar") {
    await report.step("exporting to client tarball", () =>
      report.subtask("sending tarball", () =>
        requireSession(session).sendBytes(index, image.rootFilesystem()),
      ),
    );
    return [];
  }
  if (type === "docker" || type === "oci") {
    await report.step(`exporting to ${type} image format`, () =>
      report.subtask("sending tarball", () =>
        requireSession(session).sendBytes(index, image.archive(tags)),
      ),
    );
    return tags;
  }
  return await report.step("exporting to image", async () => {
    await report.subtask("exporting layers", () => image.keep());
    await report.subtask(`writing image ${image.id}`, async () => {});
    const names: string[] = [];
    for (const tag of tags) {
      const name = await image.name(tag);
      await report.subtask(`naming to ${name}`, async () => names.push(name));
    }
    if (isTrue(attributes["push"])) {
      for (const tag of tags)
        await push(tag, { image, session, backend, progress, signal }, report);
    }
    return names;
  });
}

async function push(
  tag: string,
  { session, backend, signal }: ExportContext,
  report: ExportReport,
): Promise<void> {
  const colonIndex = tag.lastIndexOf(":");
  const hasTag = colonIndex > tag.lastIndexOf("/");
  const name = hasTag ? tag.slice(0, colonIndex) : tag;
  const [first = ""] = name.split("/");
  // Docker's rule: the first component is a registry if it contains a dot or a port, or is
  // localhost.
  const hasRegistry = name.includes("/") && (/[.:]/.test(first) || first === "localhost");
  const credentials = (await session?.credentials(hasRegistry ? first : "docker.io")) ?? null;
  const lines = backend.registry.push({
    name,
    tag: hasTag ? tag.slice(colonIndex + 1) : "latest",
    credentials,
    signal,
  });
  await report.subtask(`pushing ${tag}`, async () => {
    // Discard the `docker push` progress lines. Only the final result matters here.
    for await (const _line of lines);
  });
}
