/** Converts the key `tmpfs` to mounts, as far as a mount of a stack file can express its options. */
import { cleanPath } from "../../../../lib/clean-path.ts";
import { findOptionProblem, splitTmpfs } from "../../../../model/container-options.ts";
import type { MountJson } from "../../../../specs/engine-types.ts";
import { omitEmpty } from "../../../../specs/service-values.ts";
import { parseByteSize } from "../../../../specs/values.ts";
import type { YamlNode } from "../../files/yaml-node.ts";

/** The options that every tmpfs has by default, and a size. */
const mountOption = /^(rw|noexec|nosuid|nodev|size=[1-9]\d*[kmgKMG]?)$/;

/** Returns the mounts, and the entries for the label `shoal.container`. Throws `invalid`. */
export function readTmpfs(
  node: YamlNode,
  otherMounts: readonly MountJson[],
): { readonly mounts: readonly MountJson[]; readonly entries: readonly string[] } {
  const problem = findOptionProblem("tmpfs", node.stringList());
  if (problem !== null) throw node.invalid(problem);
  // As in Compose, a later entry replaces an earlier one that has the same path.
  const byTarget = new Map(
    node.stringList().map((text) => [cleanPath(splitTmpfs(text).target), text]),
  );
  const taken = otherMounts.find(({ Target = "" }) => byTarget.has(cleanPath(Target)));
  if (taken !== undefined) {
    throw node.invalid(`has the path ${taken.Target} of another mount; remove one of them`);
  }
  const isMount = (text: string) =>
    splitTmpfs(text).options.every((option) => mountOption.test(option));
  return {
    mounts: [...byTarget].flatMap(([target, text]) => (isMount(text) ? toMount(target, text) : [])),
    entries: [...byTarget.values()].filter((text) => !isMount(text)),
  };
}

function toMount(target: string, text: string): MountJson {
  const size = splitTmpfs(text).options.findLast((option) => option.startsWith("size="));
  const sizeBytes = parseByteSize(size?.slice("size=".length) ?? "0") ?? 0;
  return {
    Type: "tmpfs",
    Target: target,
    ...omitEmpty({ TmpfsOptions: omitEmpty({ SizeBytes: sizeBytes }) }),
  };
}
