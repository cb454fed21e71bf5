/** Answers about a Dockerfile without a build, for `docker build --call`. */

import type { BuildRequest, CheckedDockerfile, DescribedDockerfile } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import { platformArguments } from "../dockerfile/build-arguments.ts";
import { adviceOn } from "../dockerfile/lint.ts";
import { outlineOf, targetsOf } from "../dockerfile/outline.ts";
import { ParseFailure } from "../dockerfile/parse-error.ts";
import { type Platform, parsePlatform } from "../format/platform.ts";
import { openSource, type SourceParts } from "./source.ts";

export async function checkDockerfile(
  request: BuildRequest,
  parts: SourceParts,
): Promise<CheckedDockerfile> {
  if (request.args.has("BUILDKIT_DOCKERFILE_CHECK")) {
    throw failure(
      "not-implemented",
      "the build argument BUILDKIT_DOCKERFILE_CHECK is not supported",
    );
  }
  const { dockerfile: text } = await openSource(request, parts);
  const file = request.dockerfile || "Dockerfile";
  try {
    return { file, text, advice: adviceOn(text), error: null };
  } catch (error) {
    if (!(error instanceof ParseFailure)) throw error;
    const { message, line } = error;
    return { file, text, advice: [], error: { message, line } };
  }
}

export async function describeDockerfile(
  request: BuildRequest,
  parts: SourceParts,
  platform: Platform,
): Promise<DescribedDockerfile> {
  const { dockerfile: text } = await openSource(request, parts);
  const { args, target } = request;
  const known = platformArguments(
    platform,
    target,
    parsePlatform(request.platform ?? "", platform),
  );
  return { text, targets: targetsOf(text), outline: outlineOf(text, target, args, known) };
}
