/**
 * Options that only standalone containers (`docker run`) have, not service tasks. This is Docker's
 * HostConfig without the fields that ContainerSpec holds.
 */
import type { PublishedPort } from "./port.ts";

export interface ContainerRestart {
  readonly name: "no" | "always" | "unless-stopped" | "on-failure";
  /** The maximum number of consecutive restarts with `on-failure`. 0 means no limit. */
  readonly maximumRetryCount: number;
}
/** A container's requested connection to a network. */
export interface EndpointConfig {
  /** The network ID. It is empty until `networkName` has been resolved. */
  readonly networkId: string;
  readonly networkName: string;
  /** Additional DNS names of the container on this network. */
  readonly aliases: readonly string[];
  /** The static IPv4 address. If null, a free address is allocated on each start. */
  readonly address: string | null;
  /** The static IPv6 address. If absent, the address is derived from the IPv4 address. */
  readonly ipv6Address?: string;
  /** Additional link-local addresses of the interface, from 169.254.0.0/16. */
  readonly linkLocal?: readonly string[];
  readonly mac: string | null;
  /** Links in the form `CONTAINER:ALIAS`. */
  readonly links: readonly string[];
  /** The links as the client wrote them, if that differs. Only `docker inspect` uses them. */
  readonly requestedLinks?: readonly string[];
  readonly driverOptions: Readonly<Record<string, string>>;
  /** The network with the highest priority provides the default route. Defaults to 0. */
  readonly gatewayPriority?: number;
}

/** Sorts endpoints by descending gateway priority. The sort is stable. */
export function byGatewayPriority(endpoints: readonly EndpointConfig[]): readonly EndpointConfig[] {
  return endpoints.toSorted(({ gatewayPriority: a = 0 }, { gatewayPriority: b = 0 }) => b - a);
}

/** Orders endpoints as Docker does to choose the default route: by priority, then local before overlay networks, then by name. */
export function inGatewayOrder(
  endpoints: readonly EndpointConfig[],
  isLocal: (endpoint: EndpointConfig) => boolean,
): readonly EndpointConfig[] {
  const byName = endpoints.toSorted((a, b) => (a.networkName < b.networkName ? -1 : 1));
  return byGatewayPriority(byName.toSorted((a, b) => Number(isLocal(b)) - Number(isLocal(a))));
}

/** A host device that is mapped into the container. */
export interface DeviceMapping {
  readonly pathOnHost: string;
  readonly pathInContainer: string;
  /** Any combination of `r` (read), `w` (write) and `m` (mknod). */
  readonly permissions: string;
}
/** A limit for one block device. */
export interface DeviceLimit {
  readonly path: string;
  readonly value: number;
}
/** A request for GPUs or similar devices, from `--gpus` or `--device nvidia.com/gpu=all`. */
export interface DeviceRequest {
  readonly driver: string;
  /** The number of devices, or -1 for all. */
  readonly count: number;
  readonly deviceIds: readonly string[];
  readonly capabilities: readonly (readonly string[])[];
  readonly options: Readonly<Record<string, string>>;
}
/**
 * Resource limits in addition to `Limits` in resources.ts. Sizes are in bytes and times in
 * microseconds. Zero or empty means unset.
 */
export interface HostResources {
  readonly memoryReservationBytes: number;
  /** The limit for memory plus swap. -1 means no limit, and 0 means twice the memory limit. */
  readonly memorySwapBytes: number;
  /** If null, the kernel's default applies. */
  readonly memorySwappiness: number | null;
  readonly oomKillDisable: boolean;
  readonly cpuShares: number;
  readonly cpuPeriod: number;
  readonly cpuQuota: number;
  readonly cpuRealtimePeriod: number;
  readonly cpuRealtimeRuntime: number;
  readonly cpusetCpus: string;
  readonly cpusetMems: string;
  readonly blockWeight: number;
  readonly blockWeightDevices: readonly DeviceLimit[];
  readonly blockReadBytes: readonly DeviceLimit[];
  readonly blockWriteBytes: readonly DeviceLimit[];
  readonly blockReadOperations: readonly DeviceLimit[];
  readonly blockWriteOperations: readonly DeviceLimit[];
}
export interface HostConfig {
  readonly restart: ContainerRestart;
  /** Whether the container is removed when it exits. */
  readonly autoRemove: boolean;
  readonly privileged: boolean;
  /** The requested mode: `bridge`, `host`, `none`, `container:ID` or a network. */
  readonly networkMode: string;
  /**
   * The endpoints in interface order. The list is empty in the network modes `host`, `none` and
   * `container:ID`.
   */
  readonly endpoints: readonly EndpointConfig[];
  /** `host`, `container:ID`, or empty for a private namespace. */
  readonly pidMode: string;
  /** `host`, `shareable`, `none`, `container:ID` or `private`. Empty means `private`. */
  readonly ipcMode: string;
  /** `host`, or empty for a private namespace. */
  readonly utsMode: string;
  /** `host` or `private`. Empty means `private`. */
  readonly cgroupnsMode: string;
  /** Empty, or `host`. */
  readonly usernsMode: string;
  /** The requested ports. If `published` is 0, a free port is allocated on each start. */
  readonly ports: readonly PublishedPort[];
  /** Whether every exposed port is published on a free host port. */
  readonly publishAll: boolean;
  /** The exposed ports from the image and the request, such as `80/tcp`. */
  readonly exposedPorts: readonly string[];
  /** The original `SOURCE:TARGET:OPTIONS` strings. The parsed form is in the spec's mounts. */
  readonly binds: readonly string[];
  /** Entries of the form `CONTAINER` or `CONTAINER:ro`. */
  readonly volumesFrom: readonly string[];
  readonly volumeDriver: string;
  readonly resources: HostResources;
  readonly devices: readonly DeviceMapping[];
  /** Rules such as `c 42:* rmw`. */
  readonly deviceCgroupRules: readonly string[];
  readonly deviceRequests: readonly DeviceRequest[];
  /** The size of /dev/shm in bytes. 0 selects Docker's default of 64 MiB. */
  readonly shmBytes: number;
  /** If empty, the daemon's default applies. */
  readonly cgroupParent: string;
  /**
   * The original strings. The parsed form is in the spec (seccomp, noNewPrivileges) and in
   * `maskedPaths`.
   */
  readonly securityOptions: readonly string[];
  /** If null, Docker's default paths apply. */
  readonly maskedPaths: readonly string[] | null;
  readonly readonlyPaths: readonly string[] | null;
  readonly runtime: string;
  readonly domainname: string;
  readonly annotations: Readonly<Record<string, string>>;
  readonly storageOptions: Readonly<Record<string, string>>;
  /** The streams that the first client attaches to, as shown by `docker inspect`. */
  readonly attachStdin: boolean;
  readonly attachStdout: boolean;
  readonly attachStderr: boolean;
  /** Whether the container's stdin is closed when the first client closes its stdin. */
  readonly stdinOnce: boolean;
  /** The initial terminal size, in characters. If absent, the kernel's default applies. */
  readonly terminalSize?: { readonly rows: number; readonly columns: number };
  /** Fields of the API's `HostConfig` as the client wrote them. Only `docker inspect` uses them. */
  readonly requestedFields?: Readonly<Record<string, unknown>>;
  /** The same for fields of the API's `Config`. */
  readonly requestedConfig?: Readonly<Record<string, unknown>>;
  /** The API's list fields that the client sent, which inspect shows as `[]` instead of null. */
  readonly requestedLists?: readonly string[];
  /** The paths in the request's `Volumes`, including those that another mount covers. */
  readonly requestedVolumes?: readonly string[];
}

/** The host config of `docker run` without any options. */
export const plainHostConfig: HostConfig = {
  restart: { name: "no", maximumRetryCount: 0 },
  autoRemove: false,
  privileged: false,
  networkMode: "bridge",
  endpoints: [],
  pidMode: "",
  ipcMode: "",
  utsMode: "",
  cgroupnsMode: "",
  usernsMode: "",
  ports: [],
  publishAll: false,
  exposedPorts: [],
  binds: [],
  volumesFrom: [],
  volumeDriver: "",
  resources: {
    memoryReservationBytes: 0,
    memorySwapBytes: 0,
    memorySwappiness: null,
    oomKillDisable: false,
    cpuShares: 0,
    cpuPeriod: 0,
    cpuQuota: 0,
    cpuRealtimePeriod: 0,
    cpuRealtimeRuntime: 0,
    cpusetCpus: "",
    cpusetMems: "",
    blockWeight: 0,
    blockWeightDevices: [],
    blockReadBytes: [],
    blockWriteBytes: [],
    blockReadOperations: [],
    blockWriteOperations: [],
  },
  devices: [],
  deviceCgroupRules: [],
  deviceRequests: [],
  shmBytes: 0,
  cgroupParent: "",
  securityOptions: [],
  maskedPaths: null,
  readonlyPaths: null,
  runtime: "",
  domainname: "",
  annotations: {},
  storageOptions: {},
  attachStdin: false,
  attachStdout: true,
  attachStderr: true,
  stdinOnce: false,
};
