/**
 * The subset of the OCI runtime specification that Shoal uses. The core parses it like any
 * config.json.
 */
/** The fields of an OCI process that Shoal sets (runtime-spec config.md, "Process"). */
export interface OciProcess {
  readonly apparmorProfile?: string;
  readonly selinuxLabel?: string;
  readonly terminal: boolean;
  readonly user: {
    readonly uid: number;
    readonly gid: number;
    readonly additionalGids: readonly number[];
  };
  readonly args: readonly string[];
  readonly env: readonly string[];
  readonly cwd: string;
  readonly capabilities: {
    readonly bounding: readonly string[];
    readonly effective: readonly string[];
    readonly permitted: readonly string[];
    readonly inheritable: readonly string[];
    readonly ambient: readonly string[];
  };
  readonly rlimits: readonly {
    readonly type: string;
    readonly hard: number;
    readonly soft: number;
  }[];
  readonly noNewPrivileges: boolean;
  readonly oomScoreAdj: number | null;
}
export interface OciMount {
  readonly destination: string;
  readonly type: string;
  readonly source: string;
  readonly options: readonly string[];
}
export interface OciDevice {
  readonly path: string;
  readonly type: "c" | "b";
  readonly major: number;
  readonly minor: number;
  readonly fileMode: number;
  readonly uid: number;
  readonly gid: number;
}
/** A device cgroup rule. A major or minor number of -1 matches any number. */
export interface OciDeviceRule {
  readonly allow: boolean;
  readonly type: "a" | "c" | "b";
  readonly major: number;
  readonly minor: number;
  /** Any combination of `r` (read), `w` (write) and `m` (mknod). */
  readonly access: string;
}
export interface OciThrottle {
  readonly major: number;
  readonly minor: number;
  readonly rate: number;
}
export interface OciHook {
  readonly path: string;
  readonly args?: readonly string[];
  readonly env?: readonly string[];
  /** The timeout in seconds. */
  readonly timeout?: number;
}
/**
 * The fields of an OCI runtime-spec 1.2 configuration that Shoal sets. The optional fields are used
 * only by standalone containers.
 */
export interface OciSpec {
  readonly ociVersion: string;
  readonly process: OciProcess;
  readonly root: { readonly path: string; readonly readonly: boolean };
  readonly hostname: string;
  readonly domainname?: string;
  readonly mounts: readonly OciMount[];
  readonly annotations: Readonly<Record<string, string>>;
  readonly hooks?: Readonly<Record<string, readonly OciHook[]>>;
  readonly linux: {
    readonly namespaces: readonly { readonly type: string; readonly path: string | null }[];
    /** With mappings, the core also maps the layers of the root. */
    readonly uidMappings?: readonly OciIdMapping[];
    readonly gidMappings?: readonly OciIdMapping[];
    readonly resources: {
      readonly memory: {
        readonly limit: number | null;
        readonly reservation: number | null;
        readonly swap: number | null;
        readonly swappiness?: number;
        readonly disableOOMKiller?: boolean;
      } | null;
      readonly cpu: {
        readonly shares: number | null;
        readonly quota: number | null;
        readonly period: number | null;
        readonly cpus: string | null;
        readonly mems?: string;
        readonly realtimePeriod?: number;
        readonly realtimeRuntime?: number;
      } | null;
      readonly pids: { readonly limit: number } | null;
      readonly blockIO?: {
        readonly weight?: number;
        readonly weightDevice?: readonly {
          readonly major: number;
          readonly minor: number;
          readonly weight: number;
        }[];
        readonly throttleReadBpsDevice?: readonly OciThrottle[];
        readonly throttleWriteBpsDevice?: readonly OciThrottle[];
        readonly throttleReadIOPSDevice?: readonly OciThrottle[];
        readonly throttleWriteIOPSDevice?: readonly OciThrottle[];
      };
      /**
       * Rules in addition to the core's defaults, which allow devices such as null, zero, random
       * and the terminals.
       */
      readonly devices?: readonly OciDeviceRule[];
    };
    readonly devices?: readonly OciDevice[];
    readonly rootfsPropagation?: string;
    /** The path relative to each hierarchy's mount point, in the form `/PARENT/ID`. */
    readonly cgroupsPath: string;
    readonly mountLabel?: string;
    readonly maskedPaths: readonly string[];
    readonly readonlyPaths: readonly string[];
    readonly sysctl: Readonly<Record<string, string>>;
  };
}

export interface OciIdMapping {
  readonly containerID: number;
  readonly hostID: number;
  readonly size: number;
}
