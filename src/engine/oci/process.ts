/**
 * Builds the process section of the OCI configuration, for a container's main process and for exec
 * processes.
 */
import type { ContainerSpec } from "../../model/task.ts";
import type { OciProcess } from "../../wire/oci.ts";
import type { ContainerUser } from "./user.ts";

const defaultPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/** The default soft limit on open files, the same as in a typical shell. */
const openFilesSoft = 1024;

export interface ProcessInput {
  readonly spec: ContainerSpec;
  readonly user: ContainerUser;
  readonly args: readonly string[];
  readonly env: readonly string[];
  readonly cwd: string;
  readonly terminal: boolean;
  readonly capabilities: readonly string[];
  /** The maximum number of open files for a process on this host. */
  readonly openFilesMax: number;
  /** The AppArmor profile to apply. If absent or empty, none is applied. */
  readonly appArmorProfile?: string | undefined;
  readonly selinuxLabel?: string | undefined;
}

export function ociProcess(input: ProcessInput): OciProcess {
  const { spec, user, capabilities, openFilesMax } = input;
  const requestedLimits = spec.ulimits.map((limit) => ({
    type: `RLIMIT_${limit.name.toUpperCase()}`,
    hard: limit.hard,
    soft: limit.soft,
  }));
  const openFiles = {
    type: "RLIMIT_NOFILE",
    hard: openFilesMax,
    soft: Math.min(openFilesSoft, openFilesMax),
  };
  return {
    terminal: input.terminal,
    user: { uid: user.uid, gid: user.gid, additionalGids: user.additionalGids },
    args: input.args,
    env: input.env,
    cwd: input.cwd || "/",
    capabilities: {
      bounding: capabilities,
      effective: capabilities,
      permitted: capabilities,
      inheritable: [],
      ambient: [],
    },
    rlimits: requestedLimits.some(({ type }) => type === openFiles.type)
      ? requestedLimits
      : [openFiles, ...requestedLimits],
    noNewPrivileges: spec.noNewPrivileges,
    oomScoreAdj: spec.oomScoreAdj,
    ...(input.appArmorProfile ? { apparmorProfile: input.appArmorProfile } : {}),
    ...(input.selinuxLabel ? { selinuxLabel: input.selinuxLabel } : {}),
  };
}

/**
 * Merges lists of variables over Docker's defaults, with later lists taking precedence. A bare
 * `NAME` unsets the variable.
 */
export function mergedEnvironment(
  envLists: readonly (readonly string[])[],
  {
    hostname,
    home,
    terminal,
  }: { readonly hostname: string; readonly home: string; readonly terminal: boolean },
): readonly string[] {
  const merged = new Map<string, string>();
  const defaults = [defaultPath, `HOSTNAME=${hostname}`, ...(terminal ? ["TERM=xterm"] : [])];
  for (const entries of [defaults, ...envLists]) {
    // As in Docker, a bare name removes an inherited value, but not a value from the same list.
    for (const name of entries.filter((entry) => !entry.includes("="))) merged.delete(name);
    for (const entry of entries.filter((candidate) => candidate.includes("=")))
      merged.set(entry.slice(0, entry.indexOf("=")), entry);
  }
  if (!merged.has("HOME")) merged.set("HOME", `HOME=${home}`);
  return [...merged.values()];
}
