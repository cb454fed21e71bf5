/** Outputs of a build: `docker build --output`, and the image that it makes without. */

import type { Backend } from "../../backend/backend.ts";
import type { BuiltImage } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import { type BuildProgress, ExportReport } from "./progress.ts";
import type { ClientSession } from "./session.ts";

export interface Output {
  readonly type: string;
  readonly attributes: Readonly<Record<string, string>>;
}
/** Attributes that the client carries out, or that change nothing here: this store always unpacks, and an image has one digest. */
const withoutEffect = new Set([
  "buildinfo",
  "buildinfo-attrs",
  "dest",
  "mode",
  "oci-mediatypes",
  "prefer-image-digest",
  "unpack",
]);
/** Switches that are supported only in their default position. */
const fixedSwitches: ReadonlyMap<string, boolean> = new Map([
  ["name-canonical", false],
  ["platform-split", false],
  ["store", true],
]);

interface Exporting {
  readonly image: BuiltImage;
  /** Null: the client has opened none, so only the image store can take the result. */
  readonly session: ClientSession | null;
  readonly backend: Backend;
  readonly progress: BuildProgress;
  readonly signal: AbortSignal;
}

/** Reads a switch as BuildKit does: one without a value is on. */
function isTrue(value: string | undefined): boolean {
  return value !== undefined && /^(|1|t|true)$/i.test(value);
}

export function requireSession<T>(session: T | null): T {
  if (session !== null) return session;
  throw failure("invalid", "the build needs a session with its client, and the request names none");
}

/** Refuses by name what a build could only refuse at its end. */
export function checkOutputs(outputs: readonly Output[]): void {
  for (const { type, attributes } of outputs) {
    if (!["moby", "image", "docker", "oci", "tar", "local"].includes(type)) {
      throw failure("not-implemented", `the output type=${type} is not supported`);
    }
    for (const [name, value] of Object.entries(attributes)) {
      if (withoutEffect.has(name) || name === "name" || name === "tar") continue;
      if (fixedSwitches.get(name) === isTrue(value)) continue;
      if (name === "push" && (type === "moby" || type === "image" || !isTrue(value))) continue;
      // Layers of these are plain tars.
      const isArchive = type === "docker" || type === "oci";
      const isPlain = isArchive && attributes["compression"] === "uncompressed";
      if (isPlain && (name === "compression" || name === "force-compression")) continue;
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

/** Hands over the image, which tells of its steps, as `--cache-to` asks: pushed, or into a directory of the client. Answers the values that clients read. */
export async function exportCache(
  exports: readonly Output[],
  context: Exporting,
): Promise<Readonly<Record<string, string>>> {
  const values: Record<string, string> = {};
  for (const [number, { type, attributes }] of exports.entries()) {
    const report = new ExportReport(context.progress, `cache ${number}`);
    // The step shows the error in any case.
    const unlessIgnored = (error: unknown) => {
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
        .catch(unlessIgnored);
      continue;
    }
    const name = attributes["ref"] ?? "";
    const exported = report.step("exporting cache to registry", async () => {
      await context.image.name(name);
      await push(name, context, report);
    });
    await exported.catch(unlessIgnored);
  }
  return values;
}

/** Makes all outputs; answers the values that clients read. */
export async function makeOutputs(
  outputs: readonly Output[],
  context: Exporting,
): Promise<Readonly<Record<string, string>>> {
  const { image } = context;
  const names: string[] = [];
  let descriptor = "";
  for (const [number, output] of outputs.entries()) {
    if (isDirectory(output)) {
      const report = new ExportReport(context.progress, `output ${number}`);
      await report.step(`exporting to ${output.type} image format`, async () => {
        const written = await image.storeIn(requireSession(context.session).directory("export"));
        descriptor = Buffer.from(JSON.stringify(written)).toString("base64");
      });
      names.push(...tagsOf(output));
    } else names.push(...(await makeOutput(number, output, context)));
  }
  return {
    "containerimage.digest": image.id,
    "containerimage.config.digest": image.id,
    ...(descriptor !== "" && { "containerimage.descriptor": descriptor }),
    ...(names.length > 0 && { "image.name": names.join(",") }),
  };
}

/** An image as a directory in place of an archive. */
function isDirectory({ type, attributes }: Output): boolean {
  return (type === "docker" || type === "oci") && attributes["tar"] === "false";
}

function tagsOf({ attributes }: Output): readonly string[] {
  return (attributes["name"] ?? "").split(",").filter((name) => name !== "");
}

async function makeOutput(
  number: number,
  output: Output,
  { image, session, backend, progress, signal }: Exporting,
): Promise<readonly string[]> {
  const report = new ExportReport(progress, `output ${number}`);
  const { type, attributes } = output;
  const tags = tagsOf(output);
  if (type === "local") {
    await report.step("exporting to client directory", () =>
      report.part("copying files", () =>
        image.withFiles((files) => requireSession(session).sendFiles(number, files)),
      ),
    );
    return [];
  }
  if (type === "tar") {
    await report.step("exporting to client tarball", () =>
      report.part("sending tarball", () => requireSession(session).sendBytes(number, image.root())),
    );
    return [];
  }
  if (type === "docker" || type === "oci") {
    await report.step(`exporting to ${type} image format`, () =>
      report.part("sending tarball", () =>
        requireSession(session).sendBytes(number, image.archive(tags)),
      ),
    );
    return tags;
  }
  return await report.step("exporting to image", async () => {
    await report.part("exporting layers", () => image.keep());
    await report.part(`writing image ${image.id}`, async () => {});
    const names: string[] = [];
    for (const tag of tags) {
      const name = await image.name(tag);
      await report.part(`naming to ${name}`, async () => names.push(name));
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
  { session, backend, signal }: Exporting,
  report: ExportReport,
): Promise<void> {
  const at = tag.lastIndexOf(":");
  const hasTag = at > tag.lastIndexOf("/");
  const name = hasTag ? tag.slice(0, at) : tag;
  const [first = ""] = name.split("/");
  // A name begins with a registry under docker's rule: it has a dot or a port, or is localhost.
  const isHost = name.includes("/") && (/[.:]/.test(first) || first === "localhost");
  const credentials = (await session?.credentials(isHost ? first : "docker.io")) ?? null;
  const lines = backend.registry.push({
    name,
    tag: hasTag ? tag.slice(at + 1) : "latest",
    credentials,
    signal,
  });
  await report.part(`pushing ${tag}`, async () => {
    // Its lines are those of `docker push`; the last step alone counts here.
    for await (const _line of lines);
  });
}
