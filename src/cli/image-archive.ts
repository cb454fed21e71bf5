/** Uploads image archives to a daemon, and prints the progress of image transfers. */
import { createReadStream, statSync } from "node:fs";
import type { Readable } from "node:stream";
import { failure } from "../lib/errors.ts";
import type { Cli } from "./cli.ts";
import { readJsonLines } from "./output/json-lines.ts";

interface StreamLine {
  readonly stream?: string;
  readonly status?: string;
  readonly error?: string;
  readonly errorDetail?: { readonly message?: string };
}

/**
 * Uploads an archive to the daemon and prints the response. Throws if the response stream contains
 * an error.
 */
export async function loadArchive(
  cli: Pick<Cli, "engine" | "out">,
  archive: Readable,
  options: { readonly quiet: boolean; readonly platform: string | null },
): Promise<void> {
  const response = await cli.engine().stream("POST", "/images/load", {
    query: { quiet: options.quiet ? "1" : "0", platform: options.platform },
    stream: archive,
    headers: { "content-type": "application/x-tar" },
  });
  await printProgress(cli, response, options.quiet);
}

/**
 * Opens a file for upload. Throws `invalid` with Docker's message "open FILE: no such file or
 * directory" if it is missing.
 */
export function openFile(path: string): Readable {
  try {
    if (statSync(path).isDirectory()) throw failure("invalid", `read ${path}: is a directory`);
  } catch (error) {
    const isMissing = (error as NodeJS.ErrnoException).code === "ENOENT";
    throw isMissing ? failure("invalid", `open ${path}: no such file or directory`, error) : error;
  }
  return createReadStream(path);
}

export async function printProgress(
  cli: Pick<Cli, "out">,
  source: Readable,
  quiet: boolean,
): Promise<void> {
  for await (const line of readJsonLines<StreamLine>(source)) {
    const error = line.errorDetail?.message ?? line.error;
    if (error !== undefined) throw failure("internal", error);
    // `docker load -q` still prints the loaded images.
    if (line.stream !== undefined && (!quiet || line.stream.startsWith("Loaded")))
      cli.out.write(line.stream);
    else if (line.status !== undefined) cli.out.write(`${line.status}\n`);
  }
}
