/** Keeps a build from hurting the containers that run beside it. */

import type { BuildConfinement, BuildLine, BuildRequest } from "../../backend/builds.ts";
import type { ContainerControl, CreateRequest } from "../../backend/containers.ts";
import { abortable } from "../../lib/abortable.ts";
import { type Advice, command, say } from "../../lib/advice.ts";
import { after, type Clock, monotonic } from "../../lib/clock.ts";
import { failure, type ShoalError } from "../../lib/errors.ts";
import type { Container } from "../../model/container.ts";
import { type DiskSpace, diskLevel } from "../../model/disk-level.ts";
import { NoRoom, spaceAboveReserve } from "../../model/disk-reserve.ts";
import { formatDiskSize } from "../../model/disk-usage.ts";
import { BuildQueue } from "./queue.ts";

const mebibyte = 1024 * 1024;
/** @limit Builds: Duration of a build on the swarm, in milliseconds. */
const buildMsMax = 3_600_000;
/** @limit Builds: Processes and threads of a build on the swarm. */
const processesMax = 4_096;
/** @limit Builds: Output of a build on the swarm, in characters. The rest is dropped. */
const outputLengthMax: number = 16 * 1024 * 1024;
/** The share of the free memory and swap space that a step may use, and the memory that it always leaves free. */
const memoryShare = 0.75;
const keptMemoryBytes: number = 128 * mebibyte;
const stepMemoryBytesMin: number = 32 * mebibyte;
const stepProcessesMin = 16;
/** The lowest value that the kernel accepts. A container has 1,024 by default. */
const lowestCpuShares = 2;
const checkIntervalMs = 200;

/** What the node has left for a build. */
export interface BuildRoom {
  freeMemoryBytes(): number;
  /** It is 0 on a node without swap space. */
  freeSwapBytes(): number;
  freeProcessIds(): number;
  readDisk(): Promise<DiskSpace>;
  /** Collects garbage if the disk is low. It never rejects. */
  collectIfLow(): Promise<void>;
  /** Returns true if the container's own limit has made a fork fail. */
  hasReachedProcessLimit(containerId: string): boolean;
}

/** Applies to each container that runs a command of the build. */
export interface StepGuard {
  /** Adds the limits to the request. Throws if the step may not run. */
  limit(request: CreateRequest): CreateRequest;
  onStarted(containerId: string): void;
  /** Throws if the command has failed because of a limit. */
  onExited(containerId: string, exitCode: number): Promise<void>;
}

export interface ConfinementOptions {
  readonly room: BuildRoom;
  readonly container: (id: string) => Promise<Pick<Container, "oomKilled">>;
  readonly control: Pick<ContainerControl, "pause" | "unpause">;
  readonly clock: Clock;
}

type Emit = (line: BuildLine) => Promise<void>;

export function createOutOfSpaceError(): NoRoom {
  return new NoRoom(
    say`the build ran out of disk space: it was stopped at the reserve that the node keeps for running containers; see ${command("node df")}`,
  );
}

export class Confinement {
  readonly #options: ConfinementOptions;
  readonly #queue: BuildQueue;

  constructor(options: ConfinementOptions) {
    this.#options = { ...options, clock: monotonic(options.clock) };
    this.#queue = new BuildQueue(this.#options.clock);
  }

  /** Waits for the build's turn, and runs it within the limits. */
  async run<T>(
    request: BuildRequest,
    confinement: BuildConfinement,
    emit: Emit,
    build: (request: BuildRequest, emit: Emit, guard: StepGuard) => Promise<T>,
  ): Promise<T> {
    const leave = confinement.onlyCopies
      ? null
      : await this.#queue.enter(emit, request.signal, confinement.hasLowPriority);
    const watch = new BuildWatch(this.#options, confinement, request);
    try {
      const { keptContainers: _, ...rest } = request;
      const signal = AbortSignal.any([request.signal, watch.signal]);
      // A client that has stopped reading must not keep the build beyond its limits.
      const emitInTime: Emit = (line) => abortable(emit(line), watch.signal);
      return await build({ ...rest, signal }, limitOutput(emitInTime), watch);
    } catch (error) {
      throw watch.signal.aborted ? watch.signal.reason : error;
    } finally {
      watch.close();
      leave?.();
    }
  }
}

/** Limits the steps of one build, and aborts it when it runs out of time, disk space or processes. */
class BuildWatch implements StepGuard {
  readonly #options: ConfinementOptions;
  readonly #confinement: BuildConfinement;
  readonly #build: BuildRequest;
  readonly #stop = new AbortController();
  readonly #cancelDeadline: () => void;
  #cancelCheck: (() => void) | null = null;
  #limits = { memoryBytes: 0, swapBytes: 0, pids: 0 };
  #runningId: string | null = null;
  /** True if garbage collection has left the disk low. It is then tried again only at the reserve. */
  #staysLow = false;

  constructor(options: ConfinementOptions, confinement: BuildConfinement, build: BuildRequest) {
    this.#options = options;
    this.#build = build;
    this.#confinement = confinement;
    const { clock } = options;
    const message = `the build was stopped after its limit of ${buildMsMax / 60_000} minutes; the finished steps are cached, so it continues if you run it again`;
    this.#cancelDeadline = clock.wakeAt(after(clock.now(), buildMsMax), () =>
      this.#stop.abort(failure("invalid", message)),
    );
    this.#scheduleCheck();
  }

  get signal(): AbortSignal {
    return this.#stop.signal;
  }

  limit(request: CreateRequest): CreateRequest {
    const { spec, limits, host } = request;
    if (host.networkMode === "host" && !this.#confinement.allowsHostNetwork) {
      throw failure(
        "forbidden",
        "a build step may not use the host's network: this requires the role admin or the grant host-network",
      );
    }
    this.#limits = findStepLimits(this.#options.room, limits.memoryBytes, this.#build);
    const { memoryBytes, swapBytes, pids } = this.#limits;
    const resources = {
      ...host.resources,
      memorySwapBytes: memoryBytes + swapBytes,
      memoryReservationBytes: 0,
      oomKillDisable: false,
      cpuShares: lowestCpuShares,
    };
    return {
      ...request,
      spec: { ...spec, oomScoreAdj: 1_000 },
      limits: { ...limits, memoryBytes, pids },
      host: { ...host, resources, cgroupParent: "" },
    };
  }

  onStarted(containerId: string): void {
    this.#runningId = containerId;
  }

  async onExited(containerId: string, exitCode: number): Promise<void> {
    this.#runningId = null;
    if (exitCode === 0) return;
    if ((await this.#options.container(containerId)).oomKilled) throw this.#memoryError();
    if (this.#options.room.hasReachedProcessLimit(containerId)) throw this.#processError();
  }

  close(): void {
    this.#cancelDeadline();
    this.#cancelCheck?.();
    this.#cancelCheck = null;
  }

  #scheduleCheck(): void {
    const { clock } = this.#options;
    this.#cancelCheck = clock.wakeAt(after(clock.now(), checkIntervalMs), () => {
      this.#check().then(
        () => this.#cancelCheck && this.#scheduleCheck(),
        (error: unknown) => this.#stop.abort(error),
      );
    });
  }

  async #check(): Promise<void> {
    const { room } = this.#options;
    // A shell retries a failed fork, so the command may never exit.
    if (this.#runningId !== null && room.hasReachedProcessLimit(this.#runningId))
      throw this.#processError();
    await this.#checkDisk();
  }

  async #checkDisk(): Promise<void> {
    const { room, control } = this.#options;
    const isLow = (space: DiskSpace) => diskLevel(space, "enough") !== "enough";
    const before = await room.readDisk();
    if (spaceAboveReserve(before) >= 0 && (this.#staysLow || !isLow(before))) return;
    // The step could write faster than space comes back. It may also have just ended.
    const id = this.#runningId;
    if (id !== null) await control.pause(id).catch(() => {});
    await abortable(room.collectIfLow(), this.signal).catch(() => {});
    const space = await room.readDisk().finally(() => id && control.unpause(id).catch(() => {}));
    this.#staysLow = isLow(space);
    if (spaceAboveReserve(space) < 0) throw createOutOfSpaceError();
  }

  #memoryError(): ShoalError {
    const { memoryBytes, swapBytes } = this.#limits;
    const swap = swapBytes === 0 ? "no" : `${formatDiskSize(swapBytes)} of`;
    const allowed = `a step may use ${formatDiskSize(memoryBytes)} of RAM and ${swap} swap space`;
    if (memoryBytes === this.#build.container.limits.memoryBytes)
      return failure("invalid", `the build ran out of memory: ${allowed}; raise --memory`);
    return failure(
      "invalid",
      say`the build ran out of memory: ${allowed}, which is most of what the node has free; add swap space to the node, or ${adviseOtherBuilder(this.#build)}`,
    );
  }

  #processError(): ShoalError {
    return failure(
      "invalid",
      `the build ran out of processes: a step may have ${this.#limits.pids} processes and threads; run fewer jobs in parallel`,
    );
  }
}

/** Only the client knows the paths and the secrets of a build, so the advice repeats none of its options. */
function adviseOtherBuilder({ tags, platform, confinement }: BuildRequest): Advice {
  const start = "build the image with the Docker on your own computer";
  const repository = confinement?.repository;
  const name = repository === undefined ? (tags[0] ?? "IMAGE") : `${repository}:1`;
  const load = command("load", null, { rest: ["-i", "image.tar"] });
  const transfer = say`"docker save -o image.tar ${name}" and ${load}`;
  if (repository === undefined) {
    const option = platform ? ` with --platform ${platform}` : "";
    return say`${start}: repeat the build there${option}, and run ${transfer}`;
  }
  const build = `${platform ? `DOCKER_DEFAULT_PLATFORM=${platform} ` : ""}docker compose build SERVICE`;
  const rest = ["--build-constraint-add", { placeholder: "CONSTRAINT" }];
  return say`${start}: set "image: ${name}" on the service, run "${build}", ${transfer}, and then remove the service's key build. If the swarm has a larger node, select it with ${command("swarm update", null, { rest })}`;
}

/** `requestedBytes` is the memory limit that the user has asked for, or 0. */
function findStepLimits(room: BuildRoom, requestedBytes: number, build: BuildRequest) {
  const freeBytes = room.freeMemoryBytes();
  const usableBytes = Math.min(freeBytes * memoryShare, freeBytes - keptMemoryBytes);
  if (usableBytes < stepMemoryBytesMin) {
    throw failure(
      "unavailable",
      say`the build ran out of memory: the node has only ${formatDiskSize(freeBytes)} free; ${adviseOtherBuilder(build)}`,
    );
  }
  const pids = Math.min(processesMax, Math.floor(room.freeProcessIds() / 4));
  if (pids < stepProcessesMin) {
    throw failure("unavailable", "the build ran out of processes: the node has almost none left");
  }
  // As in Docker, a requested limit allows as much swap space again.
  const toLimit = (bytes: number) =>
    Math.min(Math.floor(bytes / mebibyte) * mebibyte, requestedBytes || Number.POSITIVE_INFINITY);
  const swapBytes = toLimit(room.freeSwapBytes() * memoryShare);
  return { memoryBytes: toLimit(usableBytes), swapBytes, pids };
}

function limitOutput(emit: Emit): Emit {
  let length = 0;
  return async (line) => {
    if (!("outputStep" in line) || line.warning !== undefined) return await emit(line);
    if (length > outputLengthMax) return;
    length += line.text.length;
    const notice = `\n[the output exceeds ${outputLengthMax} characters; the rest is not shown]\n`;
    await emit(length > outputLengthMax ? { ...line, text: notice } : line);
  };
}
