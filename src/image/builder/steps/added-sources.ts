/** Provides the sources of COPY and ADD that are in no context: heredocs, downloads and repositories. */
import { chmod, mkdir, writeFile } from "node:fs/promises";
import { basename, join } from "node:path";
import { unescape as decodePercent } from "node:querystring";
import { failure } from "../../../lib/errors.ts";
import { maskCredentials } from "../../../lib/url-credentials.ts";
import { type HeredocText, heredocContent } from "../../../specs/dockerfile/heredoc.ts";
import { fetchRepository } from "../git.ts";
import { download } from "../remote.ts";
import type { CopySource } from "./copy-sources.ts";
import type { LayerBuilder } from "./layer-builder.ts";

export async function writeHeredocSources(
  layerBuilder: LayerBuilder,
  heredocs: readonly HeredocText[],
  expand: (text: string) => string,
): Promise<readonly CopySource[]> {
  if (heredocs.length === 0) return [];
  const root = layerBuilder.newStepPath("texts");
  await mkdir(root);
  for (const heredoc of heredocs) {
    const { name, expandsVariables } = heredoc;
    if (/\/|^\.\.?$/.test(name)) throw failure("invalid", `${name} is not a valid file name`);
    const content = heredocContent(heredoc);
    await writeFile(join(root, name), expandsVariables ? expand(content) : content);
    await chmod(join(root, name), 0o644);
  }
  return heredocs.map(({ name }) => fileSource(root, name));
}

export async function downloadSource(
  layerBuilder: LayerBuilder,
  address: string,
  checksum: string | null,
  target: string,
): Promise<CopySource> {
  const { downloader, rules, run } = layerBuilder.context;
  const written = basename(decodePercent(new URL(address).pathname));
  const hasName = !/^\.{0,2}$|\0/.test(written);
  if (!hasName && target.endsWith("/") && rules.unnamedDownload === "refused")
    throw failure("invalid", `cannot determine filename from url: ${maskCredentials(address)}`);
  const name = hasName ? written : "__unnamed__";
  const root = layerBuilder.newStepPath("fetched");
  await mkdir(root);
  await download(downloader, address, join(root, name), checksum, run.signal);
  return fileSource(root, name);
}

export async function repositorySource(
  layerBuilder: LayerBuilder,
  address: string,
  options: { readonly keepsHistory: boolean; readonly commit: string | null },
): Promise<CopySource> {
  const { downloader, run } = layerBuilder.context;
  const directory = layerBuilder.newStepPath("repository");
  const root = await fetchRepository(downloader, address, directory, options, run.signal);
  const tree = { root, keepsOwner: false, digests: null };
  return { ...tree, path: "/", name: "", isDirectory: true, isRepository: true };
}

function fileSource(root: string, name: string): CopySource {
  return { root, path: `/${name}`, name, isDirectory: false, keepsOwner: false, digests: null };
}
