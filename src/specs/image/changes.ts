/**
 * Applies the Dockerfile instructions of `docker import --change` and `docker commit --change` to
 * an image configuration.
 */

import { failure } from "../../lib/errors.ts";
import type { ImageConfig } from "../../model/image.ts";
import { applyConfigInstruction } from "../dockerfile/configure.ts";
import { derivedLookup, type Lookup } from "../dockerfile/expand.ts";
import { checkConfigSize, imageSize } from "../dockerfile/image-size.ts";
import { readInstruction } from "../dockerfile/instructions.ts";
import { type Node, type ParsedFile, parseFile } from "../dockerfile/parser.ts";
import { classicRules } from "../dockerfile/rules.ts";
import { stageVariables } from "../dockerfile/stage-state.ts";

/**
 * @limit Images and archives: Entries that `--change` copies. The number of changes times the
 * image's variables, labels, ports and volumes.
 *
 * Each change copies the whole configuration.
 */
const copiedEntriesMax = 400_000;

const allowedInstructions: ReadonlySet<string> = new Set([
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

/**
 * Applies `changes` in order and returns the new configuration. Throws ShoalError("invalid") with
 * Docker's wording.
 */
export function applyChanges(config: ImageConfig, changes: readonly string[]): ImageConfig {
  const { nodes, escape: escapeToken } = parseChanges(changes);
  const budgetOwner = new Map<string, string>();
  let entries = 0;
  return nodes.reduce((before, node) => {
    const after = applyChange(before, node, escapeToken, budgetOwner);
    checkConfigSize(imageSize({ config: after, history: [] }));
    const { env, exposedPorts, volumes, labels } = after;
    entries += env.length + exposedPorts.length + volumes.length + Object.keys(labels).length;
    if (entries <= copiedEntriesMax) return after;
    const limit = `the number of changes multiplied by the number of variables, labels, ports and volumes can be at most ${copiedEntriesMax}`;
    throw failure("invalid", `there are too many changes for this configuration: ${limit}`);
  }, config);
}

/** As in dockerd, the changes are the lines of one Dockerfile, so each may have several instructions. */
export function parseChanges(changes: readonly string[]): Pick<ParsedFile, "nodes" | "escape"> {
  return changes.length === 0 ? { nodes: [], escape: "\\" } : parseFile(changes.join("\n"));
}

/** Applies one instruction. All of a request share the expansion budget of `budgetOwner`. */
function applyChange(
  config: ImageConfig,
  node: Node,
  escapeToken: ParsedFile["escape"],
  budgetOwner: Lookup,
): ImageConfig {
  if (!allowedInstructions.has(node.name)) {
    throw failure("invalid", `${node.name} is not a valid change command`);
  }
  const { get } = stageVariables({ file: { config }, args: new Map() });
  const variables = derivedLookup(budgetOwner, get);
  // The caller decides whether a new entrypoint clears the command.
  return applyConfigInstruction(config, readInstruction(node), {
    variables,
    escape: escapeToken,
    hasCommand: true,
    rules: classicRules,
  });
}
