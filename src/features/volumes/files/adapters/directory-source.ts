/**
 * Reads the directory of a volume while containers change it. A child process makes the calls, so
 * that a disk that hangs occupies none of the daemon's threads.
 *
 * Each component of a path is opened relative to its parent's descriptor, with O_PATH and O_NOFOLLOW.
 * That follows no symbolic link, whenever it appears, and opens no FIFO or device. A file is opened for
 * reading only through the descriptor that has shown it to be a regular one.
 */
import type { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { failure } from "../../../../lib/errors.ts";
import { runConfined } from "../../backup/adapters/confined-process.ts";
import { listedFilesMax, listedTextLengthMax } from "../../model/volume-files.ts";
import { type FileSource, PathError, writeListing } from "../file-source.ts";

/** A file's content follows its size, which has this many digits. */
const sizeDigits = 20;

const program = `
const fs = require("node:fs");
process.title = "shoal-volume-files";
const { operation, root, path } = JSON.parse(fs.readFileSync(0, "utf8"));
const { O_DIRECTORY, O_NOATIME, O_NOFOLLOW, O_NONBLOCK } = fs.constants;
const O_PATH = 0o10000000;
const types = { 1: "fifo", 2: "device", 4: "directory", 6: "device", 8: "file", 10: "symlink", 12: "socket" };
const pathOf = (fd) => "/proc/self/fd/" + fd;
const mountOf = (fd) => /mnt_id:.*/.exec(fs.readFileSync("/proc/self/fdinfo/" + fd, "utf8"))[0];
const write = (data) => fs.writeFileSync(1, data);

function describe(name, location, { mode, size, mtimeMs } = fs.lstatSync(location)) {
  const type = types[mode >> 12] ?? "other";
  return { name, type, size, mode, mtimeMs, target: type === "symlink" ? fs.readlinkSync(location) : null };
}

function resolve() {
  let fd = fs.openSync(root, O_PATH | O_DIRECTORY);
  let file = describe("", root, fs.fstatSync(fd));
  const mount = mountOf(fd);
  for (const name of path.split("/").filter(Boolean)) {
    if (file.type !== "directory" || name === "..") throw new Error("missing");
    const [parent, location] = [fd, pathOf(fd) + "/" + name];
    fd = fs.openSync(location, O_PATH | O_NOFOLLOW);
    if (mountOf(fd) !== mount) throw new Error("mounted");
    file = describe(name, location, fs.fstatSync(fd));
    fs.closeSync(parent);
  }
  return { fd, file };
}

// The errors of a file that has been removed, or of a link that has been replaced.
const isGone = ({ code, syscall }) => code === "ENOENT" || (code === "EINVAL" && syscall === "readlink");

function list({ fd, file }) {
  const directory = file.type === "directory" ? fs.opendirSync(pathOf(fd), { encoding: "buffer" }) : null;
  const entries = [];
  let [next, length] = [null, 0];
  while ((next = directory?.readSync()) && entries.length < ${listedFilesMax} && length < ${listedTextLengthMax}) {
    try {
      const entry = describe(String(next.name), Buffer.concat([Buffer.from(pathOf(fd) + "/"), next.name]));
      entries.push(entry);
      length += entry.name.length + (entry.target?.length ?? 0);
    } catch (error) {
      if (!isGone(error)) throw error;
    }
  }
  write(JSON.stringify([file, entries, Boolean(next)]));
}

function read({ fd, file }) {
  if (file.type !== "file") throw new Error("irregular");
  const input = fs.openSync(pathOf(fd), O_NOATIME | O_NONBLOCK);
  write(String(file.size).padStart(${sizeDigits}));
  const buffer = Buffer.alloc(256 * 1024);
  for (let rest = file.size; rest > 0; ) {
    const count = fs.readSync(input, buffer, 0, Math.min(rest, buffer.length));
    if (count === 0) throw new Error("the file was truncated while it was read");
    write(buffer.subarray(0, count));
    rest -= count;
  }
}

try {
  ({ list, read })[operation](resolve());
} catch (error) {
  fs.writeFileSync(2, isGone(error) || error.code === "ENAMETOOLONG" ? "missing" : error.message);
  process.exitCode = 1;
}`;

export function createDirectorySource(root: string): FileSource {
  async function run(
    operation: keyof FileSource,
    path: string,
    signal: AbortSignal,
    readOutput: (output: Readable) => Promise<void>,
  ): Promise<void> {
    const argv = [process.execPath, "-e", program];
    const input = JSON.stringify({ operation, root, path });
    const { exitCode, errorOutput } = await runConfined({ argv, input, signal, readOutput });
    if (exitCode === 0) return;
    const reason = errorOutput.trim();
    if (reason === "missing" || reason === "irregular" || reason === "mounted") {
      throw new PathError(reason);
    }
    throw failure("internal", reason || `the reading process exited with code ${exitCode}`);
  }

  return {
    async list(path, signal) {
      let json = "";
      await run("list", path, signal, async (output) => {
        json = await text(output);
      });
      return writeListing(...(JSON.parse(json) as Parameters<typeof writeListing>));
    },
    read: (path, sink, signal) =>
      run("read", path, signal, async (output) => {
        // The size is one short write, so the first chunk contains all of it.
        let offset = sizeDigits;
        for await (const chunk of output as AsyncIterable<Buffer>) {
          if (offset > 0) sink.start(Number(chunk.toString("ascii", 0, offset)));
          await sink.write(chunk.subarray(offset));
          offset = 0;
        }
      }),
  };
}
