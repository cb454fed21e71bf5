/**
 * Instructions that add files to a stage: COPY and ADD, and the directories created by WORKDIR and
 * VOLUME.
 */

import { findUser } from "../../../engine/oci/user.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import { expandWord } from "../../../specs/dockerfile/expand.ts";
import { parseMode } from "../../../specs/dockerfile/file-mode.ts";
import type { CopyInstruction, Instruction } from "../../../specs/dockerfile/instructions.ts";
import { InstructionError } from "../../../specs/dockerfile/parse-error.ts";
import {
  afterStep,
  type StageState,
  stageVariables,
} from "../../../specs/dockerfile/stage-state.ts";
import { readLayeredFile } from "../../store/layers/layered-files.ts";
import { fetchRepository } from "../git.ts";
import { isGitAddress, isHttpUrl } from "../remote.ts";
import {
  type CopySource,
  downloadSource,
  extractIfArchive,
  findSources,
  writeHeredocSources,
} from "./copy-sources.ts";
import {
  type CopyStep,
  computeSourceKeys,
  copyInto,
  ensureDirectory,
  type Owner,
  resolveTarget,
  tryCreateDirectory,
} from "./copy-step.ts";
import { computeStepKey, type LayerBuilder } from "./layer-builder.ts";

/** Executes COPY or ADD. As in Docker, error messages start with the name of the instruction. */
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
  const { native, work: workspace, run, escape: escapeToken } = layerBuilder.context;
  const variables = stageVariables(state);
  const expand = (word: string) => expandWord(word, variables, escapeToken);
  const directories = workspace.layerDirectories(state.file.diffIds);
  const mode = copy.chmod === null ? null : expand(copy.chmod);
  const step: CopyStep = {
    sources: await resolveSources(layerBuilder, copy, expand),
    target: resolveTarget(state.file.config.workingDir || "/", expand(copy.target)),
    owner:
      copy.chown === null
        ? null
        : await resolveOwner(expand(copy.chown), createFileReader(directories)),
    mode: mode === null ? null : parseMode(mode),
    keepsParents: copy.keepsParents,
    exclude: copy.exclude.map(expand),
  };
  if (layerBuilder.context.client === null) checkClassicCopy(step);
  const { target, owner, keepsParents, exclude } = step;
  const keys = await computeSourceKeys(native, step, run.signal);
  const key = computeStepKey(state, ["copy", target, owner, mode, keepsParents, exclude, ...keys]);
  const layer = await layerBuilder.getOrBuild(key, copy.text, async () => {
    // BuildKit allows a wildcard to match nothing, which makes the copy optional.
    if (step.sources.length === 0) return null;
    const root = await layerBuilder.mount(directories);
    await copyInto(native, root.path, step, run.signal);
    await layerBuilder.close(root);
    return root.upper;
  });
  return afterStep(state, `${copy.text} # buildkit`, state.file.config, layer);
}

/** Rejects copies that BuildKit allows but the classic builder does not. */
function checkClassicCopy({ sources, target, keepsParents }: CopyStep): void {
  if (sources.length === 0) throw failure("invalid", "no source files were specified");
  if (sources.length > 1 && !target.endsWith("/") && !keepsParents) {
    throw failure(
      "invalid",
      "When using COPY with more than one source file, the destination must be a directory and end with a /",
    );
  }
}

async function resolveSources(
  layerBuilder: LayerBuilder,
  copy: CopyInstruction,
  expand: (word: string) => string,
): Promise<readonly CopySource[]> {
  const { native, downloader, run } = layerBuilder.context;
  const tree = await layerBuilder.sourceTree(copy.from);
  const resolvedSources: CopySource[] = [];
  for (const source of copy.sources.map(expand)) {
    run.signal.throwIfAborted();
    if (copy.kind === "add" && isGitAddress(source)) {
      const directory = layerBuilder.newPath("repository");
      const root = await fetchRepository(
        downloader,
        source,
        directory,
        copy.keepsGitDirectory,
        run.signal,
      );
      const rootEntry = { path: "/", name: "", parent: "/", isDirectory: true, keepsOwner: false };
      resolvedSources.push({ root, ...rootEntry, digests: null });
      continue;
    }
    const isRemote = copy.kind === "add" && isHttpUrl(source);
    const sources = isRemote
      ? [
          await downloadSource(
            downloader,
            source,
            copy.checksum,
            layerBuilder.newPath("fetched"),
            run.signal,
          ),
        ]
      : await findSources(tree, source);
    const unpacks = copy.kind === "add" && (copy.unpack ?? !isRemote);
    for (const match of sources) {
      resolvedSources.push(
        unpacks ? await extractIfArchive(native, match, layerBuilder.newPath("archive")) : match,
      );
    }
  }
  return [
    ...resolvedSources,
    ...(await writeHeredocSources(copy.heredocs, expand, layerBuilder.newPath("texts"))),
  ];
}

/** Creates any missing directories that an instruction names. Only VOLUME may name a file. */
export async function createDirectories(
  layerBuilder: LayerBuilder,
  state: StageState,
  kind: "workdir" | "volume",
  text: string,
): Promise<StageState> {
  const { workingDir, volumes, user: imageUser } = state.file.config;
  const [paths, user] = kind === "workdir" ? [[workingDir], imageUser] : [volumes, ""];
  const create = kind === "workdir" ? ensureDirectory : tryCreateDirectory;
  const { work: workspace } = layerBuilder.context;
  const layer = await layerBuilder.getOrBuild(
    computeStepKey(state, ["directories", paths, user]),
    text,
    async () => {
      const directories = workspace.layerDirectories(state.file.diffIds);
      const root = await layerBuilder.mount(directories);
      try {
        const owner =
          user === ""
            ? { uid: 0, gid: 0 }
            : await resolveOwner(user, createFileReader(directories));
        for (const path of paths) await create(root.path, path, owner);
      } finally {
        await layerBuilder.close(root);
      }
      return root.upper;
    },
  );
  return afterStep(state, text, state.file.config, layer);
}

/** Returns a function that reads a text file from the given layers. */
function createFileReader(layers: readonly string[]): (path: string) => Promise<string | null> {
  return async (path) => {
    const bytes = await readLayeredFile(layers, path);
    return bytes === null ? null : new TextDecoder().decode(bytes);
  };
}

/**
 * Resolves `user[:group]` to numeric IDs. A UID without a group is also used as the GID.
 * `readImageFile` returns a text file of the image, or null if it is missing.
 */
async function resolveOwner(
  text: string,
  readImageFile: (path: string) => Promise<string | null>,
): Promise<Owner> {
  const [user = "", group, extra] = text.split(":");
  if (extra !== undefined) throw failure("invalid", `invalid chown string format: ${text}`);
  const userAndGroup = group === undefined && /^\d+$/.test(user) ? `${user}:${user}` : text;
  const files = {
    passwd: await readImageFile("/etc/passwd"),
    group: await readImageFile("/etc/group"),
  };
  const { uid, gid } = findUser(userAndGroup, [], files);
  return { uid, gid };
}
