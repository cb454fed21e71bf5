/** Lists the files of a mounted folder that are sent to the swarm. No link is followed. */
import { posix } from "node:path";
import { failure } from "../../../../lib/errors.ts";
import { formatPathBytes } from "../../../../lib/file-names.ts";
import { projectFilesMax } from "../../../../model/image-mounts.ts";
import * as data from "./data-files.ts";
import type { DirectoryEntry, MountFileSystem } from "./file-system.ts";
import { enterDirectory, type IgnoreRules, isIgnored, readOuterRules } from "./gitignore.ts";

/** All paths are relative to the folder, which is itself "". */
export interface Listing {
  /** Each directory comes before its content. */
  readonly paths: readonly string[];
  readonly fileCount: number;
  readonly ignored: readonly string[];
  /** Databases, logs and uploads. */
  readonly localData: readonly string[];
  /** A file of `localData` that would be sent if Git tracked it, and that belongs to no database. */
  readonly untrackedFile: string | null;
  /** Also sockets and devices. */
  readonly unreadable: readonly string[];
  /** True if `localData` may have files of the project, because Git could not list them. */
  readonly hasGitFailed: boolean;
}

export interface ListedFolder {
  readonly path: string;
  /** The directory that contains both the project and the folder. */
  readonly root: string;
  /** The relative paths that other mounts cover in every container. */
  readonly covered: ReadonlySet<string>;
  /** If true, ignored files and local data are left out. */
  readonly isWritten: boolean;
}

interface Found {
  readonly path: string;
  readonly isDirectory: boolean;
  readonly isInOutput: boolean;
}

interface Walk extends ListedFolder {
  readonly files: MountFileSystem;
  readonly found: Found[];
  readonly ignored: string[];
  readonly localData: string[];
  readonly unreadable: string[];
  hasDatabase: boolean;
  entryCount: number;
}

/** Throws `invalid` if the folder has too many files, or one whose name cannot be sent. */
export function listFolder(folder: ListedFolder, files: MountFileSystem): Listing {
  const lists = { found: [], ignored: [], localData: [], unreadable: [] };
  const walk: Walk = { ...folder, ...lists, files, hasDatabase: false, entryCount: 0 };
  const rules = folder.isWritten ? readOuterRules(folder.root, folder.path, files) : [];
  if (rules === null) walk.ignored.push("");
  else visit(walk, "", rules, false);
  const { found, ignored, localData, unreadable } = walk;
  const sentFiles = found.filter(({ isDirectory }) => !isDirectory);
  // The files beside a database, such as attachments and keys, belong to that database.
  const isDataFolder = walk.hasDatabase && !sentFiles.some(({ path }) => data.isCode(path));
  const looksLikeData = ({ path, isInOutput }: Found) =>
    (isDataFolder || isInOutput) && !data.isCodeOrSettings(path);
  const tracked = sentFiles.some(looksLikeData) ? files.listTracked(folder.path) : new Set();
  const isData = (entry: Found) => looksLikeData(entry) && tracked?.has(entry.path) !== true;
  const kept = sentFiles.filter((file) => !isData(file));
  const misnamed = kept.find(({ path }) => !path.isWellFormed());
  if (misnamed !== undefined) {
    throw failure(
      "invalid",
      `the name of ${formatPathBytes(misnamed.path)} is not UTF-8; rename it${folder.isWritten ? ", or add it to .gitignore" : ""}`,
    );
  }
  const parents = new Set(kept.flatMap(({ path }) => listParents(path)));
  const isKept = (entry: Found) =>
    !isData(entry) ||
    (entry.isDirectory && (parents.has(entry.path) || (!isDataFolder && isOutputRoot(entry))));
  const untracked = isDataFolder || tracked === null ? undefined : sentFiles.find(isData);
  return {
    paths: found.filter(isKept).map(({ path }) => path),
    fileCount: kept.length,
    ignored,
    localData: [...localData, ...sentFiles.filter(isData).map(({ path }) => path)],
    untrackedFile: untracked && files.isInRepository(folder.path) ? untracked.path : null,
    unreadable,
    hasGitFailed: tracked === null,
  };
}

function isOutputRoot({ path }: Found): boolean {
  return data.isOutputFolder(posix.basename(path), path.split("/").length);
}

function listParents(path: string): readonly string[] {
  const segments = path.split("/");
  return segments.slice(1).map((_segment, index) => segments.slice(0, index + 1).join("/"));
}

function visit(walk: Walk, directory: string, outer: IgnoreRules, isBelowOutput: boolean): void {
  const absolute = posix.join(walk.path, directory);
  const entries = readEntries(walk, absolute);
  if (entries === null) {
    // A database server closes its directory to other users.
    walk.hasDatabase ||= walk.isWritten;
    return void walk.unreadable.push(directory);
  }
  if (walk.isWritten && data.isServerDirectory(entries.map(({ name }) => name))) {
    walk.hasDatabase = true;
    return void walk.localData.push(directory);
  }
  const depth = directory === "" ? 0 : directory.split("/").length;
  const isNamedOutput =
    absolute !== walk.root &&
    data.isOutputFolder(posix.basename(absolute), depth) &&
    // A module of the application can have such a name.
    !entries.some(({ name }) => name === "__init__.py");
  const isInOutput = walk.isWritten && (isBelowOutput || isNamedOutput);
  if (directory !== "") walk.found.push({ path: directory, isDirectory: true, isInOutput });
  const rules = walk.isWritten ? enterDirectory(outer, absolute, walk.files) : [];
  for (const { name, kind } of entries) {
    const [path, full] = [posix.join(directory, name), posix.join(absolute, name)];
    if (name === ".git" || walk.covered.has(path)) continue;
    if (walk.isWritten && data.isPlaceholder(name)) continue;
    if (isIgnored(rules, full, kind === "directory")) walk.ignored.push(path);
    else if (kind === "directory" && !name.isWellFormed())
      walk.found.push({ path, isDirectory: false, isInOutput });
    else if (kind === "directory") visit(walk, path, rules, isInOutput);
    else if (kind === "other" || (kind === "file" && walk.files.readStart(full, 0) === null)) {
      walk.unreadable.push(path);
    } else if (walk.isWritten && kind === "file" && data.isDataFile(full, walk.files)) {
      walk.hasDatabase ||= data.isDatabaseFile(full, walk.files);
      walk.localData.push(path);
    } else walk.found.push({ path, isDirectory: false, isInOutput });
  }
}

function readEntries(walk: Walk, directory: string): readonly DirectoryEntry[] | null {
  const entries = walk.files.list(directory, projectFilesMax - walk.entryCount + 1);
  walk.entryCount += entries?.length ?? 0;
  if (walk.entryCount > projectFilesMax) {
    const advice = walk.isWritten
      ? "add those that need not be sent to .gitignore"
      : "mount a part of it";
    throw failure(
      "invalid",
      `the folder has more than ${projectFilesMax} files; ${advice}, or copy them into the image`,
    );
  }
  return entries?.toSorted((a, b) => (a.name < b.name ? -1 : 1)) ?? null;
}
