/** The metadata fields that all swarm objects share in Docker's JSON. */
import type { Stored } from "../../model/stored.ts";
import { formatTime } from "./time.ts";

/** Returns the ID, version and timestamps of a row. */
export function writeMeta(row: Stored): {
  readonly ID: string;
  readonly Version: { readonly Index: number };
  readonly CreatedAt: string;
  readonly UpdatedAt: string;
} {
  return {
    ID: row.id,
    Version: { Index: row.meta.version },
    CreatedAt: formatTime(row.meta.createdAt),
    UpdatedAt: formatTime(row.meta.updatedAt),
  };
}
