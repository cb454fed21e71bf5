/** Confines the `docker build` of a user to the user's stacks. */
import type { Backend } from "../../../backend/backend.ts";
import type { BuildBackend, BuildLine, BuildRequest } from "../../../backend/builds.ts";
import { failure } from "../../../lib/errors.ts";
import { isSwarmOnlyName } from "../../../specs/image/origin.ts";
import {
  familiarName,
  parseReference,
  parseRegistryDomain,
  withDefaultTag,
} from "../../../specs/image/reference.ts";
import { checkBuild, checkBuilder } from "../control/build-rules.ts";
import { mayReadImage } from "../control/image-rights.ts";
import { notFoundError } from "../model/user.ts";
import { reserveForAdmins } from "./admin-only.ts";
import type { UserImages } from "./restricted-images.ts";

type Report = (line: BuildLine) => Promise<void>;

export function restrictBuilds(backend: Backend, own: UserImages): BuildBackend {
  const { builds } = backend;
  const restricted: BuildBackend = {
    ...builds,
    async build(request, report) {
      const confinement = checkBuild(own.viewer(), request);
      await own.requireShare();
      const { take } = request;
      const confined: BuildRequest = {
        ...request,
        confinement,
        resolveImage: (name, platform) =>
          resolveImage(backend, own, request, name, platform, report),
        take:
          take &&
          ((image) =>
            take({
              ...image,
              async name(tag) {
                // `--cache-to` names the image too.
                own.requireName("build", tag);
                const name = await image.name(tag);
                own.markCollectable([tag]);
                return name;
              },
            })),
      };
      const outcome = await builds.build(confined, report);
      if (take === null && "imageId" in outcome) own.markCollectable(request.tags);
      return outcome;
    },
    async check(request, report) {
      checkBuilder(own.viewer());
      return await builds.check(request, report);
    },
    async describe(request, report) {
      checkBuilder(own.viewer());
      return await builds.describe(request, report);
    },
  };
  return reserveForAdmins(own.user, "the build cache", restricted, ["build", "check", "describe"]);
}

/**
 * Returns the ID of an image that the Dockerfile names. An image that the user may not read counts as
 * absent. A pull creates no tag, because that name is not the user's.
 */
async function resolveImage(
  { registry }: Backend,
  own: UserImages,
  request: BuildRequest,
  name: string,
  platform: string | null,
  report: Report,
): Promise<string> {
  const found = await own.find(name, platform ?? "linux");
  const local = found !== null && mayReadImage(own.viewer(), name, found) ? found : null;
  const isId = /^(sha256:[0-9a-f]+|[0-9a-f]{12,64})$/.test(name);
  const reference = isId ? null : withDefaultTag(parseReference(name));
  const isPullable = reference !== null && !isSwarmOnlyName(reference);
  if (local !== null && !(isPullable && reference.digest === null && request.alwaysPull))
    return local.id;
  // The store would answer a pull of `NAME@ID` with its own image.
  if (!isPullable || (reference.digest !== null && (await own.find(reference.digest)) !== null)) {
    throw notFoundError(own.user, `No such image: ${name}`, found !== null);
  }
  const [, sent] =
    [...request.credentials].find(
      ([address]) => parseRegistryDomain(address) === reference.domain,
    ) ?? [];
  const credentials = sent ?? (await request.client?.credentials(reference.domain)) ?? null;
  const ids: string[] = [];
  const lines = registry.pull({
    name: familiarName(reference),
    tag: reference.digest ?? reference.tag,
    platform,
    credentials: own.selectCredentials(name, credentials),
    signal: request.signal,
    withoutName: (id) => void ids.push(id),
    isForTask: true,
  });
  for await (const line of lines) await report(line);
  const [id] = ids;
  if (id === undefined) throw failure("internal", `pulling ${name} has produced no image`);
  return id;
}
