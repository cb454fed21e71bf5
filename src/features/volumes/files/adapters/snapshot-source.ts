/**
 * Reads the files of a snapshot with `restic ls` and `restic dump`. Both take a path literally, and
 * neither locks the repository. A path begins with a slash, so it is never taken for an option.
 */
import { dataName } from "../../backup/adapters/confined-process.ts";
import type { Restic } from "../../backup/adapters/restic.ts";
import { type FileType, listedFilesMax, listedTextLengthMax } from "../../model/volume-files.ts";
import { type FileSource, type FileStatus, PathError, writeListing } from "../file-source.ts";

/** A line of `restic ls --json`. The first one describes the snapshot, and has no path. */
interface ResticNode {
  readonly path?: string;
  readonly name: string;
  readonly type: string;
  readonly size?: number;
  readonly mode?: number;
  readonly mtime: string;
}

const root = `/${dataName}`;
const types: Readonly<Record<string, FileType>> = {
  file: "file",
  dir: "directory",
  symlink: "symlink",
  fifo: "fifo",
  socket: "socket",
  dev: "device",
  chardev: "device",
};
/** The columns before the path in `restic ls --long`: mode, owner, group, size, date and time. */
const longColumns = /(?:^|\n)[\w?-]{10,}(?: +\d+){3} [\d-]+ [\d:]{8} (?=\/)/;

export function createSnapshotSource(restic: Restic, id: string): FileSource {
  /** Returns the file at `location`, and up to `entriesMax` of its entries. */
  async function find(location: string, entriesMax: number, signal: AbortSignal) {
    const files: FileStatus[] = [];
    await restic.list(id, location, "--json", signal, (line) => {
      const node = parseNode(line);
      if (node?.path === location || node?.path?.startsWith(`${location}/`))
        files.push(readNode(node));
      return files.length <= entriesMax;
    });
    const [file, ...entries] = files;
    if (file === undefined) throw new PathError("missing");
    return { file, entries };
  }

  /** restic prints the targets of links only as text. Returns a `PATH -> TARGET` for each file. */
  async function listAsText(location: string, signal: AbortSignal): Promise<readonly string[]> {
    let text = "";
    await restic.list(id, location, "--long", signal, (line) => {
      text += `\n${line}`;
      return text.length <= listedTextLengthMax;
    });
    // The last record of a partial list may be incomplete.
    return text.split(longColumns).slice(1, text.length > listedTextLengthMax ? -1 : undefined);
  }

  return {
    async list(path, signal) {
      const location = locate(path);
      const { file, entries } = await find(location, listedFilesMax + 1, signal);
      const hasLinks = [file, ...entries].some(({ type }) => type === "symlink");
      // Both lists have the same order.
      const [own, ...records] = hasLinks ? await listAsText(location, signal) : [];
      const shown = entries
        .slice(0, listedFilesMax)
        .map((entry, index) => withTarget(entry, `${location}/${entry.name}`, records[index]));
      return writeListing(withTarget(file, location, own), shown, entries.length > shown.length);
    },
    async read(path, sink, signal) {
      const { file } = await find(locate(path), 0, signal);
      if (file.type !== "file") throw new PathError("irregular");
      sink.start(file.size);
      const copy = async (output: AsyncIterable<Buffer>) => {
        for await (const chunk of output) await sink.write(chunk);
      };
      await restic.dump(id, locate(path), copy, signal);
    },
  };
}

function locate(path: string): string {
  return path === "/" ? root : root + path;
}

function withTarget(file: FileStatus, location: string, record = ""): FileStatus {
  const prefix = `${location} -> `;
  return record.startsWith(prefix) ? { ...file, target: record.slice(prefix.length) } : file;
}

/** The last line of an interrupted restic can be incomplete. */
function parseNode(line: string): ResticNode | null {
  try {
    return JSON.parse(line);
  } catch {
    return null;
  }
}

function readNode({ path, name, type, size = 0, mode = 0, mtime }: ResticNode): FileStatus {
  // Go keeps the setuid and setgid flags in bits 23 and 22, and the sticky flag in bit 20.
  const flags = ((mode >>> 12) & 0o6000) | ((mode >>> 11) & 0o1000);
  return {
    name: path === root ? "" : name,
    type: types[type] ?? "other",
    size,
    mode: (mode & 0o777) | flags,
    mtimeMs: Date.parse(mtime),
    target: null,
  };
}
