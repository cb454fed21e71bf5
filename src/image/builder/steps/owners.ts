/** Resolves the owner that `--chown` or USER names with the accounts of a stage. */
import { findUser, UnknownAccountError } from "../../../engine/oci/user.ts";
import { failure } from "../../../lib/errors.ts";
import type { BuildRules } from "../../../specs/dockerfile/rules.ts";
import { readLayeredFile } from "../../store/layers/layered-files.ts";
import type { BuildReport } from "../report.ts";

export interface Owner {
  readonly uid: number;
  readonly gid: number;
}

const root: Owner = { uid: 0, gid: 0 };

/** Resolves `user[:group]`. A UID without a group is also used as the GID. Empty text gives null. */
export async function resolveOwner(
  { rules, run }: { readonly rules: BuildRules; readonly run: { readonly report: BuildReport } },
  text: string,
  layers: readonly string[],
): Promise<Owner | null> {
  if (text === "") return null;
  const [user = "", group, extra] = text.split(":");
  if (extra !== undefined) throw failure("invalid", `invalid chown string format: ${text}`);
  const read = async (path: string) => {
    const bytes = await readLayeredFile(layers, path);
    return bytes === null ? null : new TextDecoder().decode(bytes);
  };
  const files = { passwd: await read("/etc/passwd"), group: await read("/etc/group") };
  const find = async (account: string, name: string, fallback: Owner): Promise<Owner> => {
    try {
      const { uid, gid } = findUser(account, [], files);
      return { uid, gid };
    } catch (error) {
      if (!(error instanceof UnknownAccountError)) throw error;
      if (name === "root") return root;
      if (rules.unknownOwner === "refused" || layers.length === 0) throw error;
      await run.report.warn(`${error.message}; the ID ${fallback.gid} is used instead`);
      return fallback;
    }
  };
  const owner = await find(/^\d+$/.test(user) ? `${user}:${user}` : user, user, root);
  return group ? { uid: owner.uid, gid: (await find(`0:${group}`, group, owner)).gid } : owner;
}
