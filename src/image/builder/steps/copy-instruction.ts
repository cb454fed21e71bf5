/** Executes COPY and ADD. */

import { failure, ShoalError } from "../../../lib/errors.ts";
import { expandText, expandWord } from "../../../specs/dockerfile/expand.ts";
import { parseMode } from "../../../specs/dockerfile/file-mode.ts";
import { createIgnoreMatcher } from "../../../specs/dockerfile/ignore.ts";
import type { CopyInstruction, Instruction } from "../../../specs/dockerfile/instructions.ts";
import { InstructionError } from "../../../specs/dockerfile/parse-error.ts";
import {
  afterStep,
  type StageState,
  stageVariables,
} from "../../../specs/dockerfile/stage-state.ts";
import { isGitSource, isHttpUrl } from "../remote.ts";
import { downloadSource, repositorySource, writeHeredocSources } from "./added-sources.ts";
import { computeSourceKeys } from "./copy-selection.ts";
import {
  type CopySource,
  findSources,
  findSourcesWithParents,
  type SourceTree,
} from "./copy-sources.ts";
import { type CopyStep, copyInto, resolveTarget } from "./copy-step.ts";
import type { LayerBuilder, StepContext } from "./layer-builder.ts";
import { resolveOwner } from "./owners.ts";

/** As in Docker, error messages start with the name of the instruction. */
export async function copyFiles(
  layerBuilder: LayerBuilder,
  state: StageState,
  copy: CopyInstruction & Instruction,
): Promise<StageState> {
  const name = copy.kind.toUpperCase();
  try {
    return await executeCopy(layerBuilder, state, copy);
  } catch (error) {
    if (!(error instanceof ShoalError || error instanceof InstructionError)) throw error;
    const code = error instanceof ShoalError ? error.code : "invalid";
    throw failure(code, `${name} failed: ${error.message}`, error);
  } finally {
    await layerBuilder.closeRoots();
  }
}

async function executeCopy(
  layerBuilder: LayerBuilder,
  state: StageState,
  copy: CopyInstruction & Instruction,
): Promise<StageState> {
  const { context } = layerBuilder;
  const variables = stageVariables(state);
  const expand = (word: string | null) => expandWord(word ?? "", variables, context.escape);
  const layers = context.work.layerDirectories(state.file.diffIds);
  const mode = expand(copy.chmod);
  if (mode !== "") parseMode(mode);
  const step: CopyStep = {
    sources: [
      ...(await resolveSources(layerBuilder, copy, expand)),
      ...(await writeHeredocSources(layerBuilder, copy.heredocs, (text) =>
        expandText(text, variables),
      )),
    ],
    target: resolveTarget(state.file.config.workingDir || "/", expand(copy.target)),
    owner: await resolveOwner(context, expand(copy.chown), layers),
    mode,
    exclude: copy.exclude,
  };
  await checkCopy(context, copy, step);
  const { sources, target, owner, exclude } = step;
  // BuildKit makes an ordinary copy if both flags are given.
  const isLinked = copy.isLinked && mode === "";
  const keys = await computeSourceKeys(context.native, sources, exclude, context.run.signal);
  const inputs = ["copy", target, owner, mode, isLinked, exclude, ...keys];
  const key = layerBuilder.computeKey(state, inputs);
  const layer = await layerBuilder.getOrBuild(key, copy.text, async () => {
    if (sources.length === 0) return null;
    const root = await layerBuilder.mount(isLinked ? [] : layers);
    await copyInto(layerBuilder, root.path, step);
    await layerBuilder.close(root);
    return root.upper;
  });
  return afterStep(state, `${copy.text} # buildkit`, state.file.config, layer);
}

async function checkCopy(
  { rules, run }: StepContext,
  { keepsParents }: CopyInstruction,
  { sources, target, exclude }: CopyStep,
): Promise<void> {
  if (sources.length === 0 && rules.noSource === "refused")
    throw failure("invalid", "no source files were specified");
  const isToFile = sources.length > 1 && !target.endsWith("/") && !keepsParents;
  if (isToFile && rules.severalSourcesToFile === "refused") {
    throw failure(
      "invalid",
      "When using COPY with more than one source file, the destination must be a directory and end with a /",
    );
  }
  const variable = exclude.find((pattern) => /\$[\w{]/.test(pattern));
  if (variable !== undefined)
    await run.report.warn(`variables are not expanded in --exclude=${variable}`);
  const isExcluded = createIgnoreMatcher(exclude);
  const named = sources.find(({ name, pattern }) => pattern === undefined && isExcluded(name));
  if (named !== undefined) {
    await run.report.warn(
      `${named.name} is copied, because --exclude applies only inside of a source; copy its directory instead`,
    );
  }
}

async function resolveSources(
  layerBuilder: LayerBuilder,
  copy: CopyInstruction,
  expand: (word: string | null) => string,
): Promise<readonly CopySource[]> {
  const { rules, run } = layerBuilder.context;
  const isAdd = copy.kind === "add";
  const checksum = expand(copy.checksum) || null;
  if (checksum !== null && copy.sources.length !== 1)
    throw failure("invalid", "checksum can't be specified for multiple sources");
  let tree: SourceTree | null = null;
  const sources: CopySource[] = [];
  for (const source of copy.sources.map(expand)) {
    run.signal.throwIfAborted();
    if (isAdd && isGitSource(source)) {
      const options = { keepsHistory: copy.keepsGitDirectory, commit: checksum };
      sources.push(await repositorySource(layerBuilder, source, options));
    } else if (isAdd && isHttpUrl(source)) {
      const file = await downloadSource(layerBuilder, source, checksum, expand(copy.target));
      sources.push({ ...file, unpacks: copy.unpack ?? false });
    } else if (checksum !== null) {
      throw failure("invalid", "checksum requires HTTP(S) or Git sources");
    } else if (/^(\.\/)*\.\.(\/|$)/.test(source) && rules.outsideSource === "refused") {
      throw failure("invalid", `forbidden path outside the build context: ${source} ()`);
    } else {
      tree ??= await layerBuilder.sourceTree(copy.from);
      const matches = copy.keepsParents
        ? await findSourcesWithParents(tree, source, copy.exclude)
        : await findSources(tree, source);
      const unpacks = isAdd && (copy.unpack ?? true);
      for (const match of matches) sources.push({ ...match, unpacks });
    }
  }
  return sources;
}
