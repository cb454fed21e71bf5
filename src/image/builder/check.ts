/** Checks or describes a Dockerfile without building it, for `docker build --call`. */

import type { BuildRequest, CheckedDockerfile, DescribedDockerfile } from "../../backend/builds.ts";
import { failure } from "../../lib/errors.ts";
import { platformArguments } from "../../specs/dockerfile/build-arguments.ts";
import { lintDockerfile } from "../../specs/dockerfile/lint.ts";
import { buildOutline, listTargets } from "../../specs/dockerfile/outline.ts";
import { ParseFailure } from "../../specs/dockerfile/parse-error.ts";
import { type Platform, parsePlatform } from "../../specs/image/platform.ts";
import { openSource, type SourceDependencies } from "./source.ts";

export async function checkDockerfile(
  request: BuildRequest,
  dependencies: SourceDependencies,
): Promise<CheckedDockerfile> {
  if (request.args.has("BUILDKIT_DOCKERFILE_CHECK")) {
    throw failure(
      "not-implemented",
      "the build argument BUILDKIT_DOCKERFILE_CHECK is not supported",
    );
  }
  const { dockerfile: text } = await openSource(request, dependencies);
  const file = request.dockerfile || "Dockerfile";
  try {
    return { file, text, advice: lintDockerfile(text), error: null };
  } catch (error) {
    if (!(error instanceof ParseFailure)) throw error;
    const { message, line } = error;
    return { file, text, advice: [], error: { message, line } };
  }
}

export async function describeDockerfile(
  request: BuildRequest,
  dependencies: SourceDependencies,
  platform: Platform,
): Promise<DescribedDockerfile> {
  const { dockerfile: text } = await openSource(request, dependencies);
  const { args, target } = request;
  const platformArgs = platformArguments(platform, parsePlatform(request.platform ?? "", platform));
  return {
    text,
    targets: listTargets(text),
    outline: buildOutline(text, target, args, platformArgs),
  };
}
