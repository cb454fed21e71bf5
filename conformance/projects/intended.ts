/** The differences between a container of Compose and a task that are intended. */

export interface Difference {
  /** The name of the setting, such as `ShmSize` or `mount /data`. */
  readonly setting: string;
  /** The value on each side. It is `unset` if the side lacks the setting. */
  readonly compose: string;
  readonly shoal: string;
}

export const unset = "(unset)";

/** Each pattern must match `SETTING: COMPOSE -> SHOAL`. */
const intended: readonly (readonly [pattern: RegExp, reason: string])[] = [
  [/^name .*: \(unset\) -> resolves$/, "A service also has the name STACK_SERVICE."],
  [
    /^name \S+-1 on \S+: resolves -> \(unset\)$/,
    "The numbered name that a link adds, such as db-1, does not resolve.",
  ],
  [
    /^host \S+:container-address: \(unset\) -> listed$/,
    "A task's own names are in its hosts file, because DNS answers with the virtual IP.",
  ],
  [
    /^ExposedPorts: .* -> \(unset\)$/,
    "Exposed ports are only a description, which a task does not have.",
  ],
  [
    /^port \S+: (127\.[\d.]+|::1) -> \(unset\)$/,
    "A port on the loopback address is not published. `shoal service forward` reaches it.",
  ],
  [/^restart: none 0 -> on-failure 0$/, "A task without `restart` is restarted if it fails."],
  [
    /^restart: (none 0 -> job none 0|any 0 -> job on-failure 0|on-failure (\d+) -> job on-failure \2)$/,
    "A service whose completion others await is a job.",
  ],
  [
    /^mount .*: bind ro \.\/.* -> image ro$/,
    "A read-only file or folder of the project travels as an image.",
  ],
  [
    /^mount .*: bind rw \.\/.* -> image ro$/,
    "A file of the project is read-only even without `:ro`, unless it holds data.",
  ],
  [
    /^mount .*: bind (r[ow]) \.\/.* -> volume \1 /,
    "A folder of the project that a service writes is a managed volume.",
  ],
  [
    /^mount .*: \(unset\) -> volume r[ow] \S+_files\./,
    "A mounted folder inside another one has its own volume, which appears in both places.",
  ],
  [
    /^mount .*: volume rw \(anonymous\) -> volume rw \S+_anonymous\./,
    "An anonymous volume has a name, so that it outlives its task.",
  ],
  [
    /^mount .*: (bind ro .*|\(unset\)) -> secret or config$/,
    "Secrets and configs are stored in the swarm.",
  ],
  [
    /^mount (\/var)?\/run\/docker\.sock: bind r[ow] \S+docker\.sock -> \(unset\)$/,
    "The engine's socket becomes the limited socket of `shoal.api`, which the node adds.",
  ],
  [
    /^mount \/\.shoal\/host\.\S+: \(unset\) -> volume ro /,
    "Services that share a path of the host also share an empty volume, which keeps them on one node.",
  ],
  [/^DeviceRequests: \[.* -> reserved$/, "GPUs are reserved, and the scheduler assigns them."],
];

export function formatDifference({ setting, compose, shoal }: Difference): string {
  return `${setting}: ${compose} -> ${shoal}`;
}

/** Returns why the difference is intended, or null if it is not. */
export function findReason(difference: Difference): string | null {
  return intended.find(([pattern]) => pattern.test(formatDifference(difference)))?.[1] ?? null;
}
