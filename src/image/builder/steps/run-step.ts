/** Runs the command of a RUN instruction in a container, whose changes become a layer. */

import type { Duplex } from "node:stream";
import type { BuildRequest } from "../../../backend/builds.ts";
import type { ContainerControl, CreateRequest } from "../../../backend/containers.ts";
import { buildLabel, keepableLabelValue } from "../../../model/container.ts";
import type { Mount } from "../../../model/task.ts";
import type { UserNamespaceRequest } from "../../../model/user-namespace.ts";
import type { StepGuard } from "../confinement.ts";
import type { BuildReport } from "../report.ts";

export interface RunCommand {
  readonly imageId: string;
  readonly args: readonly string[];
  readonly env: readonly string[];
  readonly mounts: readonly Mount[];
  readonly network: "default" | "none" | "host";
  readonly userNamespace: UserNamespaceRequest | undefined;
  /** It applies unless the user has chosen one. If empty, it is the ID of the container. */
  readonly hostname: string;
}
export interface RunContext {
  readonly control: ContainerControl;
  /** The container settings that the user specified for all commands of the build. */
  readonly container: Omit<CreateRequest, "name" | "platform">;
  readonly keptContainers: BuildRequest["keptContainers"];
  readonly guard?: StepGuard | undefined;
  readonly report: BuildReport;
  readonly signal: AbortSignal;
}

/** The amount of a command's output that is searched for the cause of a failure. */
const outputEndLength = 16_384;

const disabledHealthCheck = {
  test: ["NONE"],
  intervalNs: 0,
  timeoutNs: 0,
  startPeriodNs: 0,
  startIntervalNs: 0,
  retries: 0,
};

/**
 * Runs the command and returns its exit code with the end of its output. On success, calls
 * `onSuccess` before the container is removed.
 */
export async function runCommand(
  { control, container, keptContainers, guard, report, signal }: RunContext,
  { imageId, args, env, mounts, network, userNamespace, hostname }: RunCommand,
  onSuccess: (containerId: string) => Promise<void>,
): Promise<{ readonly exitCode: number; readonly outputEnd: string }> {
  const { spec, host: hostConfig } = container;
  const request: CreateRequest = {
    ...container,
    name: "",
    platform: null,
    ...(userNamespace && { userNamespace }),
    logDriver: { name: "none", options: {} },
    spec: {
      ...spec,
      labels: { [buildLabel]: keptContainers === undefined ? "" : keepableLabelValue },
      image: imageId,
      hostname: spec.hostname || hostname,
      ignoresEntrypoint: true,
      args,
      env,
      mounts,
      health: disabledHealthCheck,
    },
    host:
      network === "default" ? hostConfig : { ...hostConfig, networkMode: network, endpoints: [] },
  };
  const { id, warnings } = await control.create(guard?.limit(request) ?? request);
  const shortId = id.slice(0, 12);
  let isKept = false;
  try {
    for (const warning of warnings) await report.print(` ---> [Warning] ${warning}\n`);
    await report.print(` ---> Running in ${shortId}\n`);
    const streams = { stdin: false, stdout: true, stderr: true };
    const { stream } = await control.attach(id, streams);
    const stop = () => stream.destroy();
    signal.addEventListener("abort", stop, { once: true });
    const output = forwardOutput(stream, report);
    try {
      signal.throwIfAborted();
      await control.start(id);
      guard?.onStarted(id);
      const { exitCode } = await control.wait(id, "not-running", signal);
      const outputEnd = await output;
      await guard?.onExited(id, exitCode);
      if (exitCode === 0) await onSuccess(id);
      isKept = keptContainers === "all" || (keptContainers === "failed" && exitCode !== 0);
      return { exitCode, outputEnd };
    } finally {
      signal.removeEventListener("abort", stop);
      stream.destroy();
      await output;
    }
  } finally {
    if (!isKept) {
      await control.remove(id, { force: true, volumes: true });
      if (!signal.aborted) await report.print(`Removing intermediate container ${shortId}\n`);
    }
  }
}

/**
 * Forwards container output to the report, and returns its end. Each Docker frame consists of a
 * stream type, 3 zero bytes, a length and the payload.
 */
async function forwardOutput(stream: Duplex, report: BuildReport): Promise<string> {
  // Use one decoder per stream, because a multi-byte character may span two frames.
  const decoders = [new TextDecoder(), new TextDecoder(), new TextDecoder()];
  let outputEnd = "";
  let buffered = Buffer.alloc(0);
  try {
    for await (const chunk of stream) {
      buffered = Buffer.concat([buffered, chunk as Buffer]);
      while (buffered.byteLength >= 8 && buffered.byteLength >= 8 + buffered.readUInt32BE(4)) {
        const frameEnd = 8 + buffered.readUInt32BE(4);
        const streamType = buffered[0] ?? 0;
        const decoder = decoders[streamType] ?? new TextDecoder();
        const text = decoder.decode(buffered.subarray(8, frameEnd), { stream: true });
        buffered = buffered.subarray(frameEnd);
        outputEnd = `${outputEnd}${text}`.slice(-outputEndLength);
        if (text !== "") await report.emitOutput(text, streamType === 2 ? "stderr" : "stdout");
      }
    }
  } catch (error) {
    // If the stream was destroyed locally, the code that destroyed it reports the reason.
    if (!stream.destroyed) throw error;
  }
  return outputEnd;
}
