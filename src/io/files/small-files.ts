/** Writes small files on paths where CPU time matters, such as the start of a task. */
import { type WriteFileOptions, writeFile } from "node:fs";

/** Like `writeFile` of node:fs/promises, whose file handle costs more CPU time than the write. */
export function writeSmallFile(
  path: string,
  text: string,
  options: WriteFileOptions = {},
): Promise<void> {
  return new Promise((resolve, reject) => {
    writeFile(path, text, options, (error) => (error === null ? resolve() : reject(error)));
  });
}
