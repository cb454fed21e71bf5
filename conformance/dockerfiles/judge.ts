/** Decides whether Shoal's result of a build agrees with that of Docker 29. */
import type { BuildResult } from "./describe.ts";

/** Shoal's errors for what Docker builds. docs/reference/builds.md lists each. */
const refusals: readonly RegExp[] = [
  /--device is not supported/,
  /--security=insecure is not supported/,
  /# syntax=.* is not supported/,
  /query of a Git address is not supported/,
  /git over SSH is not supported/,
  /directory that is not empty with a file is not supported/,
  /SOURCE_DATE_EPOCH: .* is not a number/,
];

/** Docker's errors for what earlier releases of Shoal have built, and what has only one meaning. */
const leniencies: readonly RegExp[] = [
  /variable expansion is not supported for --from/,
  /can't be resolved when used with --link/,
  /lint violation found/,
  // A space inside of a substitution of EXPOSE.
  /^failed to process "\$\{[^}\s]*": syntax error: missing '\}'/,
  // A wildcard without a match in a directory that the context has, but that was not transferred.
  /^lstat \/dir: no such file or directory/,
  // `COPY --parents .`
  /calculate checksum of "\/": not found/,
];

export type Verdict =
  | { readonly kind: "same image" | "both fail" | "listed refusal" | "accepted as before" }
  | { readonly kind: "different"; readonly lines: readonly string[] };

export function judge(ours: BuildResult, theirs: BuildResult): Verdict {
  if ("error" in ours) {
    if ("error" in theirs) return { kind: "both fail" };
    if (refusals.some((refusal) => refusal.test(ours.error))) return { kind: "listed refusal" };
    return { kind: "different", lines: [`only Shoal fails: ${ours.error}`] };
  }
  if ("error" in theirs) {
    if (leniencies.some((error) => error.test(theirs.error))) return { kind: "accepted as before" };
    return { kind: "different", lines: [`only Docker fails: ${theirs.error}`] };
  }
  const lines = [
    ...ours.lines.filter((line) => !theirs.lines.includes(line)).map((line) => `Shoal  ${line}`),
    ...theirs.lines.filter((line) => !ours.lines.includes(line)).map((line) => `Docker ${line}`),
  ];
  return lines.length === 0 ? { kind: "same image" } : { kind: "different", lines };
}
