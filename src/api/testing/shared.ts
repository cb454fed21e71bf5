/** Locates the Swagger specification and the recorded API exchanges that some tests need. */
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";

const root =
  process.env["SHOAL_SHARED"] ?? join(import.meta.dirname, "..", "..", "..", "..", "shared");
export const engineApiDirectory: string = join(root, "data", "engine-api");
export const hasEngineApi: boolean = existsSync(join(engineApiDirectory, "recordings"));
/**
 * A suffix for the titles of tests that need the data directory. It explains why they are skipped
 * if it is missing.
 */
export const skipReasonSuffix: string = hasEngineApi
  ? ""
  : ` [SKIPPED: ${engineApiDirectory} is missing; set SHOAL_SHARED to the directory that contains data/engine-api]`;

/**
 * A recorded exchange between the Docker CLI and dockerd: method (`m`), URL (`u`), request body
 * (`b`), status (`s`) and response body (`rb`).
 */
export interface Exchange {
  readonly m: string;
  readonly u: string;
  readonly b: string;
  readonly s: number;
  readonly rb: string;
}

/** Loads the exchanges of a recording. */
export function loadRecording(name: string): readonly Exchange[] {
  return readFileSync(join(engineApiDirectory, "recordings", `${name}.jsonl`), "utf8")
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => JSON.parse(line) as Exchange);
}

/** Reads the Swagger specification. */
export function swaggerText(): string {
  return readFileSync(join(engineApiDirectory, "swagger-v28.2.2.yaml"), "utf8");
}
