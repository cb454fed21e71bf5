/** Merges the requested tmpfs options with Docker's defaults (moby sys/mount MergeTmpfsOptions). */
import { failure } from "../lib/errors.ts";

/** Groups of mutually exclusive mount flags. Within a group, the last flag wins. */
const flags: readonly (readonly string[])[] = [
  ["ro", "rw"],
  ["suid", "nosuid"],
  ["dev", "nodev"],
  ["exec", "noexec"],
  ["sync", "async"],
  ["dirsync"],
  ["remount"],
  ["mand", "nomand"],
  ["atime", "noatime"],
  ["diratime", "nodiratime"],
  ["bind", "rbind"],
  ["relatime", "norelatime"],
  ["strictatime", "nostrictatime"],
  ["private", "rprivate", "shared", "rshared", "slave", "rslave", "unbindable", "runbindable"],
];
const keys = new Set(["size", "mode", "uid", "gid", "nr_inodes", "nr_blocks", "mpol"]);

/**
 * Keeps only the last option of each kind. Throws ShoalError("invalid") for an option that tmpfs
 * does not support.
 */
export function mergeTmpfsOptions(options: readonly string[]): readonly string[] {
  const merged = new Map<unknown, string>();
  for (const option of options.toReversed()) {
    if (option === "defaults" || option === "") continue;
    const kind = optionKind(option);
    if (!merged.has(kind)) merged.set(kind, option);
  }
  return [...merged.values()].toReversed();
}

export function isTmpfsOption(option: string): boolean {
  const isFlag = option === "defaults" || flags.some((names) => names.includes(option));
  return isFlag || keys.has(/^(\w+)=/.exec(option)?.[1] ?? "");
}

function optionKind(option: string): unknown {
  const flag = flags.find((names) => names.includes(option));
  if (flag !== undefined) return flag;
  const equals = option.indexOf("=");
  const key = option.slice(0, equals);
  if (equals > 0 && keys.has(key)) return key;
  const parts = equals < 0 ? [option] : [key, option.slice(equals + 1)];
  throw failure(
    "invalid",
    `Invalid tmpfs option [${parts.map((part) => JSON.stringify(part)).join(" ")}]`,
  );
}
