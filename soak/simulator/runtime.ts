/**
 * Makes the production code that uses files and the system's timers deterministic. Its file operations
 * take effect at once instead of in the thread pool, and its timeouts run in simulated time.
 */
import fs from "node:fs";
import promises from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { Readable } from "node:stream";
import { epoch, type World } from "../../sim/world.ts";
import { systemClock } from "../../src/io/host/system-clock.ts";

/** The operations that have a synchronous form with the same arguments and result. */
const operations = Object.keys(promises).filter(
  (name) => name !== "glob" && typeof Reflect.get(fs, `${name}Sync`) === "function",
);

/** Returns the function that restores the real runtime. */
export function simulateRuntime(world: World): () => void {
  const clock = world.clock({ name: "system", alive: true, pausedUntil: 0, skewMs: 0 });
  const timeout = (durationMs: number) => {
    const abort = new AbortController();
    const expire = () => abort.abort(new DOMException("The operation timed out", "TimeoutError"));
    clock.wakeAt(world.after(durationMs), expire);
    return abort.signal;
  };
  const immediate = operations.map((name) => [
    name,
    async (...args: unknown[]) => Reflect.apply(Reflect.get(fs, `${name}Sync`), fs, args),
  ]);
  const restorers = [
    // Only root could give a file to the builder's user.
    replace(promises, { ...Object.fromEntries(immediate), open, opendir, chown: async () => {} }),
    replace(fs, { createReadStream: (path: string) => toStream(() => fs.readFileSync(path)) }),
    replace(systemClock, clock),
    replace(AbortSignal, { timeout }),
    replace(performance, { now: () => world.now() - epoch }),
  ];
  syncBuiltinESMExports();
  return () => {
    for (const restore of restorers) restore();
    syncBuiltinESMExports();
  };
}

function replace(target: object, fields: object): () => void {
  const real = Object.keys(fields).map((key) => [key, Reflect.get(target, key)]);
  Object.assign(target, fields);
  return () => void Object.assign(target, Object.fromEntries(real));
}

function toStream(read: () => Buffer): Readable {
  return Readable.from(
    (function* () {
      yield read();
    })(),
    { objectMode: false },
  );
}

async function opendir(path: string, { encoding = "utf8" }: { encoding?: BufferEncoding } = {}) {
  return Readable.from(fs.readdirSync(path, { encoding, withFileTypes: true }));
}

/** The methods of a file handle that the image store uses. Simulated disks lose no written image. */
async function open(path: string, flags: string, mode?: number) {
  const file = fs.openSync(path, flags, mode);
  return {
    write: async (bytes: Uint8Array, offset?: number, length?: number, position?: number) => ({
      bytesWritten: fs.writeSync(file, bytes, offset, length, position),
    }),
    writev: async (chunks: Uint8Array[]) => ({ bytesWritten: fs.writevSync(file, chunks) }),
    writeFile: async (content: string | Uint8Array) => fs.writeFileSync(file, content),
    sync: async () => {},
    close: async () => fs.closeSync(file),
    createReadStream({ start, end }: { readonly start: number; readonly end: number }) {
      const bytes = fs.readFileSync(file).subarray(start, end + 1);
      fs.closeSync(file);
      return toStream(() => bytes);
    },
  };
}
