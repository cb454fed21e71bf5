/** Reads a project's files on the client's computer. */
import * as fs from "node:fs";
import type { DirectoryEntry, EntryKind, MountFileSystem } from "../file-system.ts";

const { O_RDONLY, O_NOFOLLOW, O_NONBLOCK } = fs.constants;
/** The errors that mean that a path is missing or closed to this user. */
const absenceCodes = ["ENOENT", "ENOTDIR", "EACCES", "EPERM", "ELOOP", "ENAMETOOLONG", "ENXIO"];

export const mountFileSystem: MountFileSystem = {
  realPath: (path) => orNull(() => fs.realpathSync(path)),
  kindOf: (path) => orNull(() => toKind(fs.lstatSync(path))),
  list: (path, count) =>
    orNull(() => {
      fs.accessSync(path, fs.constants.R_OK | fs.constants.X_OK);
      const directory = fs.opendirSync(path);
      try {
        const entries: DirectoryEntry[] = [];
        while (entries.length < count) {
          const entry = directory.readSync();
          if (entry === null) break;
          entries.push({ name: entry.name, kind: toKind(entry) });
        }
        return entries;
      } finally {
        directory.closeSync();
      }
    }),
  readStart: (path, byteCount) =>
    orNull(() => {
      const fd = fs.openSync(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
      try {
        const stats = fs.fstatSync(fd);
        if (!stats.isFile()) return null;
        const buffer = Buffer.alloc(Math.min(byteCount, stats.size));
        return buffer.subarray(0, fs.readSync(fd, buffer));
      } finally {
        fs.closeSync(fd);
      }
    }),
};

function toKind(entry: fs.Stats | fs.Dirent): EntryKind {
  if (entry.isSymbolicLink()) return "link";
  return entry.isFile() ? "file" : entry.isDirectory() ? "directory" : "other";
}

function orNull<T>(read: () => T): T | null {
  try {
    return read();
  } catch (error) {
    if (absenceCodes.includes((error as NodeJS.ErrnoException).code ?? "")) return null;
    throw error;
  }
}
