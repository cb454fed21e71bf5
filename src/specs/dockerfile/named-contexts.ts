/** Named build contexts, which replace an image or a stage of a Dockerfile. */
import { ShoalError } from "../../lib/errors.ts";
import { familiarReference, parseReference, withDefaultTag } from "../image/reference.ts";
import { type Dockerfile, findStage } from "./stages.ts";

/** Returns the context for an image name. `busybox` and `docker.io/library/busybox:latest` are one name. */
export function findNamedContext(
  contexts: ReadonlyMap<string, string>,
  name: string,
): readonly [name: string, value: string] | null {
  const exact = contexts.get(name);
  if (exact !== undefined) return [name, exact];
  const wanted = normalizeImageName(name);
  return [...contexts].find(([other]) => normalizeImageName(other) === wanted) ?? null;
}

/**
 * A stage that has the name of a context consists of that context. Its instructions do not run, but
 * the stages that are based on it still get its triggers. `target` is empty for the last stage.
 */
export function withReplacedStages(
  file: Dockerfile,
  contexts: Pick<ReadonlyMap<string, string>, "has">,
  target: string,
): Dockerfile {
  const last = findStage(file.stages, target, file.stages.length) ?? file.stages.at(-1);
  const stages = file.stages.map((stage) => {
    if (stage.name === "" || !contexts.has(stage.name)) return stage;
    const triggers = stage.instructions.filter(({ kind }) => kind === "onbuild");
    return { ...stage, base: stage.name, instructions: stage === last ? [] : triggers };
  });
  return { ...file, stages };
}

/** An invalid name is left to the step that uses it, whose error has its line. */
export function normalizeImageName(name: string): string {
  try {
    return familiarReference(withDefaultTag(parseReference(name)));
  } catch (error) {
    if (!(error instanceof ShoalError)) throw error;
    return name;
  }
}
