/** The backend contract for the images that the swarm makes from a project's source. */
import type { Readable, Writable } from "node:stream";
import type { ImageLookup, ImageQuery } from "../features/builds/model/messages.ts";

export interface SourceImageBackend {
  /** Looks up the image of each source, and makes sure that two nodes hold those that exist. */
  find(
    stack: string,
    queries: readonly ImageQuery[],
    signal: AbortSignal,
  ): Promise<readonly ImageLookup[]>;
  /** Checks the caller's right to the stack, and returns the function that serves one build. */
  accept(stack: string): Promise<(input: Readable, output: Writable) => Promise<void>>;
}
