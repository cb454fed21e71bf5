/** Locates the external test data and verifies its checksums. */
import { createHash } from "node:crypto";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { gunzipSync } from "node:zlib";
import { DATA_FILES } from "./data-files.ts";

/**
 * Returns the directory of etcd's Raft data. It is under $SHOAL_SHARED if that is set, and
 * otherwise under `shared` next to the checkout.
 */
export function dataFolder(): string {
  return join(
    process.env["SHOAL_SHARED"] ?? join(checkout(), "..", "shared"),
    "data",
    "raft",
    "etcd-raft",
  );
}

/** Returns an error message if the data directory is missing, and otherwise null. */
export function missingData(): string | null {
  const folder = dataFolder();
  return existsSync(folder)
    ? null
    : `the outside data is missing: there is no ${folder}; set SHOAL_SHARED to the folder that holds data/raft`;
}

export interface DataFile {
  /** The path relative to the data directory. */
  readonly path: string;
  /** The file's contents, decompressed if its name ends in .gz. */
  readonly text: string;
  /** A description of how the file differs from the expected one, or null if it matches. */
  readonly complaint: string | null;
}

/** Returns the known files whose paths begin with `prefix`, sorted by name. */
export function dataFiles(prefix: string): DataFile[] {
  return Object.entries(DATA_FILES)
    .filter(([path]) => path.startsWith(prefix))
    .map(([path, sha256]) => {
      const file = join(dataFolder(), path);
      if (!existsSync(file)) return { path, text: "", complaint: `${file} is missing` };
      const bytes = readFileSync(file);
      const found = createHash("sha256").update(bytes).digest("hex");
      return {
        path,
        text: (path.endsWith(".gz") ? gunzipSync(bytes) : bytes).toString("utf8"),
        complaint:
          found === sha256 ? null : `${file} was changed: its sha256 is ${found}, not ${sha256}`,
      };
    });
}

/** Returns the root of the checkout, even when this code runs from dist/. */
function checkout(): string {
  let folder = import.meta.dirname;
  while (!existsSync(join(folder, "package.json")) && folder !== dirname(folder))
    folder = dirname(folder);
  return folder;
}
