/** Executes RUN instructions with their stage, mounts and build arguments. */

import { chmod, mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { mountTargets } from "../../../engine/adapters/containers/files.ts";
import { packArchive, unpackStream } from "../../../io/native/archives.ts";
import { commandLine, resolvePath } from "../../../specs/dockerfile/configure.ts";
import { expandWord } from "../../../specs/dockerfile/expand.ts";
import type { Instruction, RunInstruction } from "../../../specs/dockerfile/instructions.ts";
import { withLineNumber } from "../../../specs/dockerfile/parse-error.ts";
import { type RunMount, readRunMount } from "../../../specs/dockerfile/run-mount.ts";
import {
  afterStep,
  argEnvironment,
  type StageState,
  stageVariables,
} from "../../../specs/dockerfile/stage-state.ts";
import { CommandFailure } from "../report.ts";
import type { LayerBuilder } from "./layer-builder.ts";
import { removeMountPoints } from "./mount-points.ts";
import { computeMountKey, openBindSource, openCacheSource } from "./mount-sources.ts";
import { mappedBind, openRunMounts } from "./run-mounts.ts";
import { runCommand } from "./run-step.ts";
import { openSecretMounts, type SecretMounts } from "./secret-mounts.ts";
import { explainUnmappedId, toHostOwner } from "./step-namespace.ts";

const temporaryImageOptions = { parentId: null, isTemporary: true } as const;

/** Executes RUN. Rejects with CommandFailure if the command exits with a non-zero code. */
export async function runInstruction(
  layerBuilder: LayerBuilder,
  state: StageState,
  instruction: RunInstruction & Instruction,
): Promise<StageState> {
  const { escape: escapeToken, work: workspace, rules, proxies, images } = layerBuilder.context;
  const variables = stageVariables(state);
  const { config } = state.file;
  const mounts = withLineNumber(instruction.line, () =>
    instruction.mounts.map((text) =>
      readRunMount(text, (word) => expandWord(word, variables, escapeToken)),
    ),
  );
  const script = instruction.script === null ? null : `/dev/pipes/${instruction.script.name}`;
  const args =
    script === null
      ? commandLine(instruction.command, config)
      : commandLine({ kind: "shell", text: script }, config);
  const env = argEnvironment(state);
  const { workingDir, user } = config;
  const { spec, host } = layerBuilder.context.run.container;
  const commandInputs = {
    args,
    env: [...config.env, ...env],
    workingDir,
    user,
    script: instruction.script?.text,
    sandbox: [spec.hostname, spec.ulimits, host.shmBytes],
  };
  const releaseCallbacks: (() => void)[] = [];
  let secretMounts: SecretMounts | null = null;
  try {
    const keys = new Map<RunMount, string>();
    for (const mount of mounts) keys.set(mount, await computeMountKey(layerBuilder, mount));
    const inputs = ["run", commandInputs, instruction.network, [...keys]];
    const key = layerBuilder.computeKey(state, inputs);
    const layer = await layerBuilder.getOrBuild(key, instruction.text, async (commit) => {
      // `RUN []` has nothing to run. A container would run the image's default command instead.
      if (args.length === 0) return null;
      const { network } = instruction;
      const { request: userNamespace, mapping } = await layerBuilder.context.namespaces.choose(
        network === "default" ? layerBuilder.context.run.container.host.networkMode : network,
      );
      const openSource = (mount: RunMount) =>
        mount.type === "bind"
          ? openBindSource(layerBuilder, mount, mapping !== undefined)
          : openCacheSource(layerBuilder, mount, keys.get(mount) ?? "", releaseCallbacks);
      const containerMounts = [...(await openRunMounts(mounts, workingDir, openSource))];
      secretMounts = await openSecretMounts(
        layerBuilder.context.client,
        // Linux cannot map their tmpfs before 6.3.
        mounts.map((mount) => ({
          ...mount,
          ...toHostOwner(mount, mapping),
          target: mount.target && resolvePath(workingDir, mount.target),
        })),
        layerBuilder.newPath("lent"),
      );
      containerMounts.push(...secretMounts.mounts);
      if (instruction.script !== null && script !== null) {
        const source = join(layerBuilder.newPath("script"), instruction.script.name);
        await mkdir(join(source, ".."));
        await writeFile(source, instruction.script.text);
        await chmod(source, 0o755);
        containerMounts.push({
          ...mappedBind,
          source,
          target: script,
          readOnly: true,
        });
      }
      // Remove the volumes from the configuration. Otherwise, files that the command writes to them
      // would be missing from the layer.
      const withoutVolumes = { ...state.file, config: { ...config, volumes: [] } };
      const canReuseImage = state.imageId !== null && config.volumes.length === 0;
      const imageId = canReuseImage
        ? state.imageId
        : await workspace.createImage(withoutVolumes, temporaryImageOptions);
      const { agentSocket } = secretMounts;
      const isSandbox = rules.hostname === "buildkitsandbox";
      const fullEnv = [
        // A name without a value removes the engine's default.
        ...(isSandbox && variables.get("HOSTNAME") === undefined ? ["HOSTNAME"] : []),
        ...(agentSocket !== null && variables.get("SSH_AUTH_SOCK") === undefined
          ? [`SSH_AUTH_SOCK=${agentSocket}`]
          : []),
        ...env,
        ...[...proxies].map(([name, value]) => `${name}=${value}`),
        ...secretMounts.env,
      ];
      const command = {
        imageId,
        args,
        env: fullEnv,
        mounts: containerMounts,
        network,
        userNamespace,
        hostname: isSandbox ? "buildkitsandbox" : "",
      };
      const { exitCode, outputEnd } = await runCommand(
        layerBuilder.context.run,
        command,
        async (id) => {
          const containerUpper = `${layerBuilder.context.containerDirectory(id)}/rootfs/upper`;
          // Committing moves the directory into the image, so copy it first if the container is kept.
          const upper =
            layerBuilder.context.run.keptContainers === "all"
              ? await copyLayer(layerBuilder, containerUpper)
              : containerUpper;
          const image = await images.get(imageId);
          const targets = mountTargets(await layerBuilder.context.container(id));
          await removeMountPoints(upper, images.layerDirectories(image), targets);
          await commit(upper);
        },
      );
      if (exitCode === 0) return null;
      const text = args.join(" ");
      throw new CommandFailure(text, exitCode, explainUnmappedId(text, outputEnd, mapping));
    });
    const historyWords = env.length === 0 ? args : [`|${env.length}`, ...env, ...args];
    return afterStep(state, `RUN ${historyWords.join(" ")} # buildkit`, config, layer);
  } finally {
    for (const release of releaseCallbacks) release();
    // The cast is needed because the compiler does not see the assignment in the callback.
    await (secretMounts as SecretMounts | null)?.release();
    await layerBuilder.closeRoots();
  }
}

async function copyLayer(layerBuilder: LayerBuilder, upper: string): Promise<string> {
  const { native } = layerBuilder.context;
  const destination = layerBuilder.newPath("layer");
  const { archive } = await packArchive(native, "diff", { upper, compression: "none" });
  await unpackStream(native, { digest: null, diffId: null, devices: "make", destination }, archive);
  return destination;
}
