/** Reads files whose paths the user supplies. */
import { readFileSync } from "node:fs";
import type { Readable } from "node:stream";
import { getSystemErrorMap } from "node:util";
import { errorMessage, failure } from "../lib/errors.ts";

/** Standard input beyond this size is not read. Secrets and contexts are much smaller. */
const inputBytesMax: number = 2 * 1024 * 1024;

/** Throws `invalid` with the Docker CLI's message, for example `open a.yml: no such file or directory`. */
export function readUserFile(path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (error) {
    const { errno = 0, code, syscall = "open" } = error as NodeJS.ErrnoException;
    const reason = code === "EISDIR" ? "is a directory" : getSystemErrorMap().get(errno)?.[1];
    throw failure("invalid", `${syscall} ${path}: ${reason ?? errorMessage(error)}`, error);
  }
}

/** Reads a small file, or standard input if the path is `-`. */
export async function readFileOrInput(path: string, input: () => Readable): Promise<Buffer> {
  return path === "-" ? await readInput(input()) : readUserFile(path);
}

async function readInput(input: Readable): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of input) {
    chunks.push(Buffer.from(chunk));
    bytes += chunk.length;
    if (bytes > inputBytesMax) {
      throw failure("invalid", `error reading from STDIN: it exceeds ${inputBytesMax} bytes`);
    }
  }
  return Buffer.concat(chunks);
}
