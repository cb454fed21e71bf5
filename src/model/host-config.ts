/** Options that only a container of a user has (`docker run`); a service's task has none of them. Docker's HostConfig, without what ContainerSpec holds. */
import type { PublishedPort } from "./port.ts";

export interface ContainerRestart {
  readonly name: "no" | "always" | "unless-stopped" | "on-failure";
  /** With `on-failure`: starts in a row after failures; 0: no limit. */
  readonly maximumRetryCount: number;
}
/** A network as a container asks for it. */
export interface EndpointConfig {
  /** Id of the network; empty until the network that `networkName` names has been found. */
  readonly networkId: string;
  readonly networkName: string;
  /** Names that answer on this network beside the container's own. */
  readonly aliases: readonly string[];
  /** Fixed address; null: a free one each time that it starts. */
  readonly address: string | null;
  /** Fixed IPv6 address. Absent: the one that goes with its IPv4 address. */
  readonly ipv6Address?: string;
  /** Further addresses of its interface, from 169.254.0.0/16. Absent: none. */
  readonly linkLocal?: readonly string[];
  readonly mac: string | null;
  /** `CONTAINER:ALIAS`. */
  readonly links: readonly string[];
  readonly driverOptions: Readonly<Record<string, string>>;
  /** The way out leads through the network with the highest one. Absent: 0. */
  readonly gatewayPriority?: number;
}

/** Endpoints in the order of their priorities; those with the same one stay as they are. */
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

/** A device of the node in the container. */
export interface DeviceMapping {
  readonly pathOnHost: string;
  readonly pathInContainer: string;
  /** Letters of `rwm`. */
  readonly permissions: string;
}
/** A limit for one block device. */
export interface DeviceLimit {
  readonly path: string;
  readonly value: number;
}
/** GPUs and the like, as `--gpus` and `--device nvidia.com/gpu=all` ask for them. */
export interface DeviceRequest {
  readonly driver: string;
  /** -1: all. */
  readonly count: number;
  readonly deviceIds: readonly string[];
  readonly capabilities: readonly (readonly string[])[];
  readonly options: Readonly<Record<string, string>>;
}
/** Limits beyond Limits of resources.ts. Sizes in bytes, times in microseconds; 0 and empty: none. */
export interface HostResources {
  readonly memoryReservationBytes: number;
  /** Memory and swap together; -1: no limit; 0: twice the memory. */
  readonly memorySwapBytes: number;
  /** Null: the kernel's. */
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
  /** Removed once it has ended. */
  readonly autoRemove: boolean;
  readonly privileged: boolean;
  /** As asked for: `bridge`, `host`, `none`, `container:ID` or a network. */
  readonly networkMode: string;
  /** Empty unless it has network namespace `host`, `none` or another container's. In the order of its interfaces. */
  readonly endpoints: readonly EndpointConfig[];
  /** Empty: its own; `host`; `container:ID`. */
  readonly pidMode: string;
  /** Empty or `private`: its own; `host`; `shareable`; `none`; `container:ID`. */
  readonly ipcMode: string;
  /** Empty: its own; `host`. */
  readonly utsMode: string;
  /** Empty or `private`: its own; `host`. */
  readonly cgroupnsMode: string;
  /** Empty, or `host`. */
  readonly usernsMode: string;
  /** Ports that are asked for; `published` 0: a free one each time that it starts. */
  readonly ports: readonly PublishedPort[];
  /** Every exposed port gets a free one. */
  readonly publishAll: boolean;
  /** `80/tcp`, of the image and of the request. */
  readonly exposedPorts: readonly string[];
  /** As written: `SOURCE:TARGET:OPTIONS`; what they mean is in the spec's mounts. */
  readonly binds: readonly string[];
  /** `CONTAINER` or `CONTAINER:ro`. */
  readonly volumesFrom: readonly string[];
  readonly volumeDriver: string;
  readonly resources: HostResources;
  readonly devices: readonly DeviceMapping[];
  /** `c 42:* rmw`. */
  readonly deviceCgroupRules: readonly string[];
  readonly deviceRequests: readonly DeviceRequest[];
  /** Size of /dev/shm in bytes; 0: docker's 64 MiB. */
  readonly shmBytes: number;
  /** Empty: the daemon's. */
  readonly cgroupParent: string;
  /** As written; what they mean is in the spec (seccomp, noNewPrivileges) and in maskedPaths. */
  readonly securityOptions: readonly string[];
  /** Null: docker's. */
  readonly maskedPaths: readonly string[] | null;
  readonly readonlyPaths: readonly string[] | null;
  readonly runtime: string;
  readonly domainname: string;
  readonly annotations: Readonly<Record<string, string>>;
  readonly storageOptions: Readonly<Record<string, string>>;
  /** The streams that its first client has, as `docker inspect` shows them. */
  readonly attachStdin: boolean;
  readonly attachStdout: boolean;
  readonly attachStderr: boolean;
  /** Its stdin ends with the first client's. */
  readonly stdinOnce: boolean;
  /** Of its terminal when it starts, in characters; absent: the kernel's. */
  readonly terminalSize?: { readonly rows: number; readonly columns: number };
}

/** The options of `docker run` without any. */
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
