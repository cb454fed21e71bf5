/** The backend contract for the images that the swarm makes from a project's source. */

import type { Readable, Writable } from "node:stream";
import type { BuildListJson } from "../features/builds/model/build-log.ts";
import type { ImageLookup, ImageQuery } from "../features/builds/model/messages.ts";

export interface SourceImageBackend {
  /** Looks up the image of each source, and makes sure that two nodes hold those that exist. */
  find(
    stack: string,
    queries: readonly ImageQuery[],
    signal: AbortSignal,
  ): Promise<readonly ImageLookup[]>;
  /** With an ID, the list has only that build, with its output. */
  listBuilds(stack: string, id: string | null, signal: AbortSignal): Promise<BuildListJson>;
  /** Checks the caller's right to the stack, and returns the function that serves one build. */
  accept(stack: string): Promise<(input: Readable, output: Writable) => Promise<void>>;
}
