/** Finds what a Dockerfile reads from outside. */
import {
  evaluateGlobalArgs,
  platformArguments,
} from "../../../specs/dockerfile/build-arguments.ts";
import { contextPaths } from "../../../specs/dockerfile/context-paths.ts";
import { expandWord } from "../../../specs/dockerfile/expand.ts";
import { withReplacedStages } from "../../../specs/dockerfile/named-contexts.ts";
import { withLineNumber } from "../../../specs/dockerfile/parse-error.ts";
import {
  findStage,
  readDockerfile,
  referencedSources,
  requiredStages,
  type Stage,
} from "../../../specs/dockerfile/stages.ts";
import type { BuildSource } from "../model/source.ts";

/** The stages can depend on the architecture, which only the swarm knows. */
const architectures: readonly string[] = ["amd64", "arm64"];

export interface DockerfileInputs {
  /** The patterns of the context's files, or null if it may read any. */
  readonly paths: readonly string[] | null;
  /** The names of images and named contexts, as the builder looks them up. */
  readonly names: readonly string[];
}

export function findInputs(
  text: string,
  { args, target, contexts }: Pick<BuildSource, "args" | "target" | "contexts">,
): DockerfileInputs {
  const file = withReplacedStages(readDockerfile(text), new Set(Object.keys(contexts)), target);
  const stages = new Set<Stage>();
  const names = new Set<string>();
  for (const architecture of architectures) {
    const predefined = platformArguments({ os: "linux", architecture, variant: "" });
    const variables = evaluateGlobalArgs(file, target, new Map(Object.entries(args)), predefined);
    for (const stage of requiredStages(file, target, variables)) {
      stages.add(stage);
      for (const word of [stage.base, ...stage.instructions.flatMap(referencedSources)]) {
        const name = withLineNumber(stage.line, () => expandWord(word, variables, file.escape));
        if (name === "scratch" || findStage(file.stages, name, stage.index) !== null) continue;
        // A context with the bare name would replace the stage of `FROM base AS base`.
        names.add(file.stages.some((other) => other.name === name) ? `${name}:latest` : name);
      }
    }
  }
  const paths = contextPaths([...stages].flatMap(({ instructions }) => instructions));
  return { paths: paths?.toSorted() ?? null, names: [...names] };
}
