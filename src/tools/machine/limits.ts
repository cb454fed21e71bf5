/** The limits and timeouts of the machine provisioner. */

/**
 * How long a machine may make no progress between the start of its PID 1 and the first response
 * from its API.
 */
export const apiReadyMs = 60_000;
/**
 * A starting machine has failed if no shoald runs for this long. On a loaded host, joining its
 * cgroups alone can take seconds.
 */
export const daemonAbsentMs = 6_000;
/** A machine has failed if its shoald starts more than this many times without responding. */
export const daemonStartsMax = 5;
/** The polling interval of steps that wait for a condition. */
export const pollIntervalMs = 20;
/** The timeout of one `GET /_ping`. */
export const pingTimeoutMs = 2_000;
/** How long `ls` waits for a machine before it reports Timeout, as in docker-machine. */
export const listTimeoutMs = 10_000;
/** How long the daemon has to exit after SIGTERM. */
export const stopGraceMs = 10_000;
/** How long PID 1 has to exit after its daemon has exited, before it receives SIGKILL. */
export const initGraceMs = 1_000;
/** How long the processes of a killed machine may take to disappear. */
export const killWaitMs = 15_000;
/** How long PID 1 may take to write its identity file. */
export const bootTimeoutMs = 15_000;
/**
 * The maximum length of a Unix socket path. sockaddr_un has 108 bytes, including the terminator.
 */
export const socketPathBytesMax = 107;
/** The maximum length of a machine name, which must be a valid hostname label. */
export const machineNameLengthMax = 63;
/**
 * The maximum number of join attempts while the cluster has no leader or is changing its
 * membership.
 */
export const joinAttemptsMax = 60;
/** The delay between join attempts. */
export const joinRetryMs = 250;
/** The maximum amount of a machine's log that is included in an error message. */
export const logTailBytesMax = 2_000;
/** The number of machines that `cluster create` starts concurrently. */
export const concurrentStartsMax = 5;
/** How long a fault injection tool may take to confirm that it is active. */
export const faultInjectionTimeoutMs = 15_000;
/** How long QEMU may take to respond to a command. */
export const qemuCommandTimeoutMs = 10_000;
/** How long a command waits for another command that is building the virtual machine image. */
export const imageLockWaitMs = 1_800_000;
/**
 * A starting guest has failed if it makes no progress for this long and its API does not respond.
 * On a busy host, it may be waiting for CPU time.
 */
export const guestIdleMs = 180_000;
/**
 * The CPU time thresholds of a starting guest. An idle guest needs longer than guestIdleMs to use
 * `stepSeconds` of CPU time. An emulated boot uses one to two minutes of CPU time.
 */
export const guestCpuThresholds = { stepSeconds: 5, maxSeconds: 900 } as const;
/**
 * Like guestCpuThresholds, for machines that share the host's kernel. Their daemon starts in about
 * one second.
 */
export const netnsCpuThresholds = { stepSeconds: 0.1, maxSeconds: 60 } as const;
/**
 * The equivalents of pollIntervalMs, pingTimeoutMs and joinRetryMs for machines with a possibly
 * emulated CPU, where each attempt slows the machine down.
 */
export const slowPollMs = 500;
export const slowPingMs = 30_000;
export const slowJoinRetryMs = 3_000;
/** How long a guest has to power off. */
export const guestStopMs = 90_000;
/** How long a stock guest may take to boot, including cloud-init. */
export const stockBootMs = 1_200_000;
/** How long a stock guest may take to stop its containers and services. */
export const stockStopMs = 300_000;
/** How long a test kernel may take to boot and power off with a working accelerator. */
export const acceleratorProbeTimeoutMs = 10_000;
/** The minimum disk size of a netns machine that has its own disk. */
export const diskMbMin = 64;
/** The minimum memory of a virtual machine. */
export const memoryMbMin = 256;
/**
 * How long the daemon on an existing host may take to respond. The host's speed is unknown, and its
 * progress cannot be observed.
 */
export const hostReadyMs = 300_000;
/** How long a host may take to accept a connection. */
export const hostConnectMs = 5_000;
/**
 * The heartbeat period during a cluster upgrade. It is long enough that a slowly restarting daemon
 * keeps its containers.
 */
export const upgradeHeartbeatNs = 20e9;
/** How long an upgraded node may take to become ready in the swarm. */
export const nodeReadyMs = 300_000;
