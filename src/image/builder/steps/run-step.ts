/** RUN: a command in a container of the engine, whose changes become a layer. */

import type { Duplex } from "node:stream";
import type { BuildRequest } from "../../../backend/builds.ts";
import type { ContainerControl, CreateRequest } from "../../../backend/containers.ts";
import type { Mount } from "../../../model/task.ts";
import type { BuildReport } from "../report.ts";

export interface RunCommand {
  readonly imageId: string;
  readonly args: readonly string[];
  readonly env: readonly string[];
  readonly mounts: readonly Mount[];
  readonly network: "default" | "none" | "host";
}
export interface RunParts {
  readonly control: ContainerControl;
  /** Settings that the user gave for all commands of the build. */
  readonly container: Omit<CreateRequest, "name" | "platform">;
  readonly kept: BuildRequest["keptContainers"];
  readonly report: BuildReport;
  readonly signal: AbortSignal;
}

/** Marks the containers of builds. */
export const buildLabel = "shoal.build";
/** The value of that label on a container that may remain once it has exited. */
export const mayRemain = "may-remain";
const noHealth = {
  test: ["NONE"],
  intervalNs: 0,
  timeoutNs: 0,
  startPeriodNs: 0,
  startIntervalNs: 0,
  retries: 0,
};

/** Runs the command; after a success `take` gets its container. Returns the exit code. */
export async function runCommand(
  { control, container, kept, report, signal }: RunParts,
  { imageId, args, env, mounts, network }: RunCommand,
  take: (containerId: string) => Promise<void>,
): Promise<number> {
  const { spec, host } = container;
  const { id, warnings } = await control.create({
    ...container,
    name: "",
    platform: null,
    logDriver: { name: "none", options: {} },
    spec: {
      ...spec,
      labels: { [buildLabel]: kept === undefined ? "" : mayRemain },
      image: imageId,
      ignoresEntrypoint: true,
      args,
      env,
      mounts,
      health: noHealth,
    },
    host: network === "default" ? host : { ...host, networkMode: network, endpoints: [] },
  });
  const shortId = id.slice(0, 12);
  let isKept = false;
  try {
    for (const warning of warnings) await report.print(` ---> [Warning] ${warning}\n`);
    await report.print(` ---> Running in ${shortId}\n`);
    const streams = { stdin: false, stdout: true, stderr: true };
    const { stream } = await control.attach(id, streams);
    const stop = () => stream.destroy();
    signal.addEventListener("abort", stop, { once: true });
    const output = pass(stream, report);
    try {
      signal.throwIfAborted();
      await control.start(id);
      const { exitCode } = await control.wait(id, "not-running", signal);
      await output;
      if (exitCode === 0) await take(id);
      isKept = kept === "all" || (kept === "failed" && exitCode !== 0);
      return exitCode;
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

/** Tells the output as it comes, out of docker's frames: stream, 3 zeros, length, bytes. */
async function pass(stream: Duplex, report: BuildReport): Promise<void> {
  // Characters may be cut between two frames of one stream.
  const decoders = [new TextDecoder(), new TextDecoder(), new TextDecoder()];
  let held = Buffer.alloc(0);
  try {
    for await (const chunk of stream) {
      held = Buffer.concat([held, chunk as Buffer]);
      while (held.byteLength >= 8 && held.byteLength >= 8 + held.readUInt32BE(4)) {
        const end = 8 + held.readUInt32BE(4);
        const kind = held[0] ?? 0;
        const decoder = decoders[kind] ?? new TextDecoder();
        const text = decoder.decode(held.subarray(8, end), { stream: true });
        held = held.subarray(end);
        if (text !== "") await report.output(text, kind === 2 ? "stderr" : "stdout");
      }
    }
  } catch (error) {
    // Ended from this side: the reason is told by whoever ended it.
    if (!stream.destroyed) throw error;
  }
}
