/** A program in a container, as the OCI configuration has it: the container's own and every further one. */
import type { ContainerSpec } from "../../model/task.ts";
import type { OciProcess } from "../../wire/oci.ts";
import type { ContainerUser } from "./user.ts";

const defaultPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/** Open files that a program may have unless it asks for more, as in any shell. */
const openFilesSoft = 1024;

export interface ProgramInput {
  readonly spec: ContainerSpec;
  readonly user: ContainerUser;
  readonly args: readonly string[];
  readonly env: readonly string[];
  readonly cwd: string;
  readonly terminal: boolean;
  readonly capabilities: readonly string[];
  /** The most open files that this machine gives a process. */
  readonly openFilesMax: number;
  /** Absent or empty: none. */
  readonly appArmorProfile?: string | undefined;
}

export function ociProcess(input: ProgramInput): OciProcess {
  const { spec, user, capabilities, openFilesMax } = input;
  const own = spec.ulimits.map((limit) => ({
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
    rlimits: own.some(({ type }) => type === openFiles.type) ? own : [openFiles, ...own],
    noNewPrivileges: spec.noNewPrivileges,
    oomScoreAdj: spec.oomScoreAdj,
    ...(input.appArmorProfile ? { apparmorProfile: input.appArmorProfile } : {}),
  };
}

/** Later settings over earlier ones, after docker's own; `NAME` alone takes a variable away. */
export function mergedEnvironment(
  settings: readonly (readonly string[])[],
  {
    hostname,
    home,
    terminal,
  }: { readonly hostname: string; readonly home: string; readonly terminal: boolean },
): readonly string[] {
  const merged = new Map<string, string>();
  const first = [defaultPath, `HOSTNAME=${hostname}`, ...(terminal ? ["TERM=xterm"] : [])];
  for (const entries of [first, ...settings]) {
    // As in Docker, a name alone removes an inherited value, but not one of the same list.
    for (const name of entries.filter((entry) => !entry.includes("="))) merged.delete(name);
    for (const entry of entries.filter((one) => one.includes("=")))
      merged.set(entry.slice(0, entry.indexOf("=")), entry);
  }
  if (!merged.has("HOME")) merged.set("HOME", `HOME=${home}`);
  return [...merged.values()];
}
