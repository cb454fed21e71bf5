/** Every limit of the provisioner, with its unit. */

/** How long a machine may do nothing from the start of its pid 1 until its API answers. */
export const apiReadyMs = 60_000;
/** Without a shoald for this long, a machine that starts has failed. On a loaded box the way into its control groups alone takes seconds. */
export const daemonAbsentMs = 6_000;
/** A machine whose shoald started more often than this without answering has failed. */
export const daemonStartsMax = 5;
/** How often a waiting step looks again. */
export const pollMs = 20;
/** One try of `GET /_ping`. */
export const pingMs = 2_000;
/** How long `ls` waits for one machine before it says Timeout (docker-machine has the same). */
export const listTimeoutMs = 10_000;
/** How long the daemon has, after SIGTERM, to end by itself. */
export const stopGraceMs = 10_000;
/** How long pid 1 has to end after its daemon ended, before SIGKILL. */
export const initGraceMs = 1_000;
/** How long the kernel may take to end a killed machine's processes. */
export const killWaitMs = 15_000;
/** How long one command waits for another that holds the same lock. */
export const lockWaitMs = 120_000;
/** How long pid 1 may take to say who it is. */
export const bootMs = 15_000;
/** Longest path of a unix socket (sockaddr_un has 108 bytes, one is the terminator). */
export const socketPathBytesMax = 107;
/** Longest machine name: it is a host name label. */
export const machineNameLengthMax = 63;
/** How many times joining is tried again while the cluster has no leader or changes its members. */
export const joinTriesMax = 60;
/** Between two tries to join. */
export const joinRetryMs = 250;
/** Longest piece of a machine's log that an error message repeats. */
export const logTailBytesMax = 2_000;
/** Machines that `cluster create` starts at the same time. */
export const startsAtOnceMax = 5;
/** How long a program that makes a fault may take to say that it does. */
export const faultMadeMs = 15_000;
/** How long QEMU may take to answer one command. */
export const controlMs = 10_000;
/** How long a command waits for another that makes the image of virtual machines. */
export const imageLockWaitMs = 1_800_000;
/** A guest that starts has failed when it did nothing for this long, and its API does not answer. On a busy box it waits for a processor. */
export const guestIdleMs = 180_000;
/** Processor time of a guest that starts: an idle one takes longer than guestIdleMs for one step, and an emulated one needs one to two minutes. */
export const guestWork = { stepSeconds: 5, maxSeconds: 900 } as const;
/** As guestWork, for machines with this box's kernel, whose daemon needs one second. */
export const netnsWork = { stepSeconds: 0.1, maxSeconds: 60 } as const;
/** As pollMs, pingMs and joinRetryMs, for machines whose processor may be emulated: each try takes time from what it waits for. */
export const slowPollMs = 500;
export const slowPingMs = 30_000;
export const slowJoinRetryMs = 3_000;
/** How long a guest has to switch itself off. */
export const guestStopMs = 90_000;
/** How long a stock guest may take to boot, including cloud-init. */
export const stockBootMs = 1_200_000;
/** How long a stock guest may take to stop its containers and services. */
export const stockStopMs = 300_000;
/** How long a kernel may take, under an accelerator that works, to start and switch off. */
export const probeMs = 10_000;
/** Least disk of a netns machine that has its own. */
export const diskMbMin = 64;
/** Least memory of a virtual machine. */
export const memoryMbMin = 256;
/** How long the daemon of a host may take to answer: its speed is not known, and its progress is not seen. */
export const hostReadyMs = 300_000;
/** How long a host may take to accept a connection. */
export const hostConnectMs = 5_000;
/** Heartbeat period of a cluster while it is upgraded: a daemon that starts slowly keeps its containers. */
export const upgradeHeartbeatNs = 20e9;
/** How long an upgraded node may take until the swarm counts it as ready. */
export const nodeReadyMs = 300_000;
