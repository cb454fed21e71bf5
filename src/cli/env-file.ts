/** Files of variables, as docker's --env-file has them. */
import { readFileSync } from "node:fs";
import { failure, messageOf } from "../lib/errors.ts";

/** Its lines, without comments. Throws `invalid` when it cannot be read. */
export function readEnvFile(path: string): string[] {
  let text: string;
  try {
    text = readFileSync(path, "utf8");
  } catch (error) {
    throw failure("invalid", `open ${path}: ${messageOf(error)}`, error);
  }
  return text
    .split("\n")
    .map((line) => line.trimStart().replace(/\r$/, ""))
    .filter((line) => line !== "" && !line.startsWith("#"));
}
