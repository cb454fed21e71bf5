/** Executes RUN instructions with their stage, mounts and build arguments. */

import { chmod, mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { mountTargets } from "../../../engine/adapters/containers/files.ts";
import { packArchive, unpackStream } from "../../../io/native/archives.ts";
import { commandLine } from "../../../specs/dockerfile/configure.ts";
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
import { openBindSource } from "./bind-source.ts";
import { findSources } from "./copy-sources.ts";
import { computeSourceKeys } from "./copy-step.ts";
import { computeStepKey, type LayerBuilder } from "./layer-builder.ts";
import { removeMountPoints } from "./mount-points.ts";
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
  const {
    escape: escapeToken,
    work: workspace,
    cacheMounts,
    proxies,
    images,
  } = layerBuilder.context;
  const variables = stageVariables(state);
  const { config } = state.file;
  const mounts = withLineNumber(instruction.line, () =>
    instruction.mounts.map((text) =>
      readRunMount(text, (word) => expandWord(word, variables, escapeToken)),
    ),
  ).map((mount) => applyCacheNamespace(mount, layerBuilder.context.cacheNamespace));
  const script = instruction.script === null ? null : `/dev/pipes/${instruction.script.name}`;
  const args =
    script === null
      ? commandLine(instruction.command, config)
      : commandLine({ kind: "shell", text: script }, config);
  const env = argEnvironment(state);
  const { workingDir, user } = config;
  const commandInputs = {
    args,
    env: [...config.env, ...env],
    workingDir,
    user,
    script: instruction.script?.text,
  };
  const inputs: unknown[] = [];
  for (const mount of mounts) inputs.push([mount, await mountKey(layerBuilder, mount)]);
  const key = computeStepKey(state, ["run", commandInputs, instruction.network, inputs]);
  const releaseCallbacks: (() => void)[] = [];
  let secretMounts: SecretMounts | null = null;
  try {
    const layer = await layerBuilder.getOrBuild(key, instruction.text, async (commit) => {
      // `RUN []` has nothing to run. A container would run the image's default command instead.
      if (args.length === 0) return null;
      const { network } = instruction;
      const { request: userNamespace, mapping } = await layerBuilder.context.namespaces.choose(
        network === "default" ? layerBuilder.context.run.container.host.networkMode : network,
      );
      const containerMounts = [
        ...(await openRunMounts(
          mounts,
          workingDir,
          cacheMounts,
          (mount) => openBindSource(layerBuilder, mount, mapping !== undefined),
          releaseCallbacks,
          layerBuilder.context.run.signal,
        )),
      ];
      secretMounts = await openSecretMounts(
        layerBuilder.context.client,
        // Linux cannot map their tmpfs before 6.3.
        mounts.map((mount) => ({ ...mount, ...toHostOwner(mount, mapping) })),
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
      const fullEnv = [
        ...env,
        ...secretMounts.env,
        ...[...proxies].map(([name, value]) => `${name}=${value}`),
      ];
      const command = {
        imageId,
        args,
        env: fullEnv,
        mounts: containerMounts,
        network,
        userNamespace,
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

function applyCacheNamespace(mount: RunMount, namespace: string): RunMount {
  if (mount.type !== "cache" || namespace === "") return mount;
  return { ...mount, id: `${namespace}/${mount.id || mount.target}` };
}

async function copyLayer(layerBuilder: LayerBuilder, upper: string): Promise<string> {
  const { native } = layerBuilder.context;
  const destination = layerBuilder.newPath("layer");
  const { archive } = await packArchive(native, "diff", { upper, compression: "none" });
  await unpackStream(native, { digest: null, diffId: null, devices: "make", destination }, archive);
  return destination;
}

/** Returns the cache key of a bind mount's files, which are inputs of the command. */
async function mountKey(layerBuilder: LayerBuilder, mount: RunMount): Promise<unknown> {
  if (mount.type !== "bind") return "";
  const sources = await findSources(await layerBuilder.sourceTree(mount.from), mount.source || "/");
  const step = {
    sources,
    target: "/",
    owner: null,
    mode: null,
    keepsParents: false,
    exclude: [],
  };
  return await computeSourceKeys(
    layerBuilder.context.native,
    step,
    layerBuilder.context.run.signal,
  );
}
