/** Mounts a path of the host with the owners and the rights that it has in a user namespace. */
import { execute } from "../../../io/programs/execute.ts";
import type { IdMapping } from "../../../model/user-namespace.ts";
import { buildIdMappings } from "../../oci/namespaces.ts";

const mountTimeoutMs = 30_000;

export interface Bind {
  readonly source: string;
  readonly target: string;
  readonly recursive: boolean;
}

/** Returns why the path could not be mounted, or null. */
export async function mountMappedBind(
  coreBinary: string,
  bind: Bind,
  idMapping: IdMapping,
): Promise<string | null> {
  const args = ["mapped-bind", JSON.stringify({ ...bind, ...buildIdMappings({ idMapping }) })];
  const { problem } = await execute(coreBinary, args, { timeoutMs: mountTimeoutMs });
  return problem?.replace("shoal-core: ", "") ?? null;
}
