/**
 * Where Docker's two builders give one Dockerfile different meanings. What the classic builder does
 * not have, such as heredocs and mounts, has BuildKit's meaning in both.
 */

/** The first value of each rule is the classic builder's, and the second is BuildKit's. */
const rules = {
  /** The stages before the target that it does not need. */
  unneededStages: ["built", "skipped"],
  /** The ARGs of the stage that FROM names. */
  parentArguments: ["dropped", "inherited"],
  /** An ARG whose name already has a value, from ENV or from an earlier ARG. */
  redeclaredArgument: ["yields to ENV", "latest value wins"],
  /** A proxy argument such as `http_proxy`. */
  proxyArguments: ["as given", "in both cases"],
  /** The name of the host on which RUN runs. */
  hostname: ["container ID, also in HOSTNAME", "buildkitsandbox"],
  /** An absolute WORKDIR such as `/app/`. */
  workingDirectory: ["normalized", "as written"],
  /** The directory that VOLUME names. */
  volumeDirectory: ["created", "not created"],
  /** CMD or ENTRYPOINT without an argument. */
  emptyCommand: ["cleared", "run by the shell"],
  /** A source of COPY that begins with `..`. */
  outsideSource: ["refused", "read inside the context"],
  /** A wildcard of COPY that matches nothing, if there is no other source. */
  noSource: ["refused", "allowed"],
  /** A destination without a final slash for several sources. */
  severalSourcesToFile: ["refused", "allowed"],
  /** A URL of ADD whose path has no file name, if the destination is a directory. */
  unnamedDownload: ["refused", "named __unnamed__"],
  /** The files of an archive that `ADD --chown` extracts. */
  archiveOwners: ["kept", "changed"],
  /** A name in `--chown`, or in the USER before a WORKDIR, that an image with files does not have. */
  unknownOwner: ["refused", "root"],
  /** `FROM scratch` without another instruction. */
  emptyImage: ["refused", "allowed"],
  /** The platform in the configuration of an image that is built with `--platform`. */
  imagePlatform: ["of the base image", "as requested"],
  /** `# syntax=` and `# check=`. */
  directives: ["comments", "applied"],
} as const;

type Rules = typeof rules;
export type BuildRules = { readonly [Name in keyof Rules]: Rules[Name][number] } & {
  /** It is part of each cache key, so that no step is reused under other rules. */
  readonly id: string;
};

/** Raise it when a Dockerfile gets another meaning. Then no earlier step or image is reused. */
export const rulesVersion = 2;

export const classicRules: BuildRules = selectRules("classic", 0);
export const buildKitRules: BuildRules = selectRules("buildkit", 1);

function selectRules(name: string, column: 0 | 1): BuildRules {
  const values = Object.entries(rules).map(([rule, choices]) => [rule, choices[column]]);
  return { ...Object.fromEntries(values), id: `${name} ${rulesVersion}` };
}
