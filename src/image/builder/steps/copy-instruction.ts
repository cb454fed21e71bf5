/** Instructions that put files into a stage: COPY, ADD, and the directories of WORKDIR and VOLUME. */

import { findUser } from "../../../engine/oci/user.ts";
import { failure, ShoalError } from "../../../lib/errors.ts";
import { expandWord } from "../../dockerfile/expand.ts";
import { parseMode } from "../../dockerfile/file-mode.ts";
import type { CopyInstruction, Instruction } from "../../dockerfile/instructions.ts";
import { Refusal } from "../../dockerfile/parse-error.ts";
import { afterStep, type StageState, variablesOf } from "../../dockerfile/stage-state.ts";
import { readLayeredFile } from "../../store/layers/layered-files.ts";
import { fetchRepository } from "../git.ts";
import { isAddress, isGitAddress } from "../remote.ts";
import {
  type CopySource,
  fetchedSource,
  findSources,
  textSources,
  unpackedSource,
} from "./copy-sources.ts";
import {
  type CopyStep,
  copyInto,
  makeDirectory,
  type Owner,
  sourcesKey,
  targetFrom,
} from "./copy-step.ts";
import { keyOf, type LayerMaker } from "./layer-maker.ts";

/** Carries out COPY or ADD. Its failures begin with its name, as docker's. */
export async function copyFiles(
  maker: LayerMaker,
  state: StageState,
  copy: CopyInstruction & Instruction,
): Promise<StageState> {
  const name = copy.kind.toUpperCase();
  try {
    return await copied(maker, state, copy);
  } catch (error) {
    if (!(error instanceof ShoalError || error instanceof Refusal)) throw error;
    const code = error instanceof ShoalError ? error.code : "invalid";
    throw failure(code, `${name} failed: ${error.message}`, error);
  } finally {
    await maker.closeRoots();
  }
}

async function copied(
  maker: LayerMaker,
  state: StageState,
  copy: CopyInstruction & Instruction,
): Promise<StageState> {
  const { native, work, run, escape: escapeToken } = maker.context;
  const variables = variablesOf(state);
  const expand = (word: string) => expandWord(word, variables, escapeToken);
  const directories = work.layerDirectories(state.file.diffIds);
  const mode = copy.chmod === null ? null : expand(copy.chmod);
  const step: CopyStep = {
    sources: await sourcesOf(maker, copy, expand),
    target: targetFrom(state.file.config.workingDir || "/", expand(copy.target)),
    owner: copy.chown === null ? null : await ownerOf(expand(copy.chown), readerOf(directories)),
    mode: mode === null ? null : parseMode(mode),
    keepsParents: copy.keepsParents,
    exclude: copy.exclude.map(expand),
  };
  if (maker.context.client === null) checkClassicCopy(step);
  const { target, owner, keepsParents, exclude } = step;
  const keys = await sourcesKey(native, step, run.signal);
  const key = keyOf(state, ["copy", target, owner, mode, keepsParents, exclude, ...keys]);
  const layer = await maker.once(key, copy.text, async () => {
    // BuildKit lets a wildcard match nothing, which makes a copy optional.
    if (step.sources.length === 0) return null;
    const root = await maker.mount(directories);
    await copyInto(native, root.path, step, run.signal);
    await maker.close(root);
    return root.upper;
  });
  return afterStep(state, `${copy.text} # buildkit`, state.file.config, layer);
}

/** Refuses what only BuildKit allows. */
function checkClassicCopy({ sources, target, keepsParents }: CopyStep): void {
  if (sources.length === 0) throw failure("invalid", "no source files were specified");
  if (sources.length > 1 && !target.endsWith("/") && !keepsParents) {
    throw failure(
      "invalid",
      "When using COPY with more than one source file, the destination must be a directory and end with a /",
    );
  }
}

async function sourcesOf(
  maker: LayerMaker,
  copy: CopyInstruction,
  expand: (word: string) => string,
): Promise<readonly CopySource[]> {
  const { native, downloader, run } = maker.context;
  const tree = await maker.treeOf(copy.from);
  const found: CopySource[] = [];
  for (const source of copy.sources.map(expand)) {
    run.signal.throwIfAborted();
    if (copy.kind === "add" && isGitAddress(source)) {
      const place = maker.place("repository");
      const root = await fetchRepository(downloader, source, place, copy.keepsHistory, run.signal);
      const whole = { path: "/", name: "", parent: "/", isDirectory: true, keepsOwner: false };
      found.push({ root, ...whole, digests: null });
      continue;
    }
    const isFetched = copy.kind === "add" && isAddress(source);
    const sources = isFetched
      ? [await fetchedSource(downloader, source, copy.checksum, maker.place("fetched"), run.signal)]
      : await findSources(tree, source);
    const unpacks = copy.kind === "add" && (copy.unpack ?? !isFetched);
    for (const one of sources) {
      found.push(unpacks ? await unpackedSource(native, one, maker.place("archive")) : one);
    }
  }
  return [...found, ...(await textSources(copy.texts, expand, maker.place("texts")))];
}

/** Makes directories that an instruction names, where they are missing. */
export async function makeDirectories(
  maker: LayerMaker,
  state: StageState,
  text: string,
  paths: readonly string[],
  user: string,
): Promise<StageState> {
  const { work } = maker.context;
  const layer = await maker.once(keyOf(state, ["directories", paths, user]), text, async () => {
    const directories = work.layerDirectories(state.file.diffIds);
    const root = await maker.mount(directories);
    try {
      const owner = user === "" ? { uid: 0, gid: 0 } : await ownerOf(user, readerOf(directories));
      for (const path of paths) await makeDirectory(root.path, path, owner);
    } finally {
      await maker.close(root);
    }
    return root.upper;
  });
  return afterStep(state, text, state.file.config, layer);
}

/** Reads files of an image as text. */
function readerOf(layers: readonly string[]): (path: string) => Promise<string | null> {
  return async (path) => {
    const bytes = await readLayeredFile(layers, path);
    return bytes === null ? null : new TextDecoder().decode(bytes);
  };
}

/** Reads `user[:group]`; a number alone is also the group's. `read` gives a file of the image as text, or null. */
async function ownerOf(
  text: string,
  read: (path: string) => Promise<string | null>,
): Promise<Owner> {
  const [user = "", group, more] = text.split(":");
  if (more !== undefined) throw failure("invalid", `invalid chown string format: ${text}`);
  const whole = group === undefined && /^\d+$/.test(user) ? `${user}:${user}` : text;
  const files = { passwd: await read("/etc/passwd"), group: await read("/etc/group") };
  const { uid, gid } = findUser(whole, [], files);
  return { uid, gid };
}
