/** `docker import --change` and `docker commit --change`: Dockerfile instructions that change an image's configuration. */

import { failure } from "../../lib/errors.ts";
import type { ImageConfig } from "../../model/image.ts";
import { applyConfigInstruction } from "../dockerfile/configure.ts";
import { derivedLookup, type Lookup } from "../dockerfile/expand.ts";
import { checkConfigSize, imageSize } from "../dockerfile/image-size.ts";
import { readInstruction } from "../dockerfile/instructions.ts";
import { parseLine } from "../dockerfile/parser.ts";
import { variablesOf } from "../dockerfile/stage-state.ts";

/** Most entries that the changes of one request copy: each change copies the configuration. */
const copiedEntriesMax = 400_000;

const known: ReadonlySet<string> = new Set([
  "cmd",
  "entrypoint",
  "env",
  "expose",
  "healthcheck",
  "label",
  "onbuild",
  "stopsignal",
  "user",
  "volume",
  "workdir",
]);

/** The configuration after `instructions`, in order. Throws ShoalError("invalid") in docker's words. */
export function applyChanges(config: ImageConfig, instructions: readonly string[]): ImageConfig {
  const shared = new Map<string, string>();
  let entries = 0;
  return instructions.reduce((before, text) => {
    const after = applyChange(before, text, shared);
    checkConfigSize(imageSize({ config: after, history: [] }));
    const { env, exposedPorts, volumes, labels } = after;
    entries += env.length + exposedPorts.length + volumes.length + Object.keys(labels).length;
    if (entries <= copiedEntriesMax) return after;
    const limit = `changes times variables, labels, ports and volumes can be at most ${copiedEntriesMax}`;
    throw failure("invalid", `there are too many changes for this configuration: ${limit}`);
  }, config);
}

/** All changes of a request expand their variables within the budget of `shared`. */
function applyChange(config: ImageConfig, text: string, shared: Lookup): ImageConfig {
  if (text.trim() === "") throw failure("invalid", "an empty change was given");
  const node = parseLine(text, "\\", 1);
  if (!known.has(node.name)) {
    throw failure("invalid", `${node.name} is not a valid change command`);
  }
  const { get } = variablesOf({ file: { config }, args: new Map() });
  const variables = derivedLookup(shared, get);
  // Whether a command goes with its entrypoint is for whoever makes the image.
  return applyConfigInstruction(config, readInstruction(node), {
    variables,
    escape: "\\",
    hasCommand: true,
  });
}
