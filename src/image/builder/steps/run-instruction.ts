/** RUN with all that it sees: its stage, its mounts, and the arguments of the build. */

import { chmod, mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { mountTargets } from "../../../io/containers/files.ts";
import { packed, unpackStream } from "../../../io/native/archives.ts";
import { commandLine } from "../../dockerfile/configure.ts";
import { expandWord } from "../../dockerfile/expand.ts";
import type { Instruction, RunInstruction } from "../../dockerfile/instructions.ts";
import { onLine } from "../../dockerfile/parse-error.ts";
import { type RunMount, readRunMount } from "../../dockerfile/run-mount.ts";
import {
  afterStep,
  argumentsOf,
  type StageState,
  variablesOf,
} from "../../dockerfile/stage-state.ts";
import { CommandFailure } from "../report.ts";
import { findSources } from "./copy-sources.ts";
import { computeSourceKeys } from "./copy-step.ts";
import { keyOf, type LayerMaker } from "./layer-maker.ts";
import { type Lent, openLentMounts } from "./lent-mounts.ts";
import { removeMountPoints } from "./mount-points.ts";
import { openRunMounts, plain } from "./run-mounts.ts";
import { runCommand } from "./run-step.ts";

const passing = { parentId: null, isPassing: true } as const;

/** Carries out RUN. Rejects with CommandFailure when the command does. */
export async function runInstruction(
  maker: LayerMaker,
  state: StageState,
  run: RunInstruction & Instruction,
): Promise<StageState> {
  const { escape: escapeToken, work, cacheMounts, proxies, images } = maker.context;
  const variables = variablesOf(state);
  const { config } = state.file;
  const mounts = onLine(run.line, () =>
    run.mounts.map((text) =>
      readRunMount(text, (word) => expandWord(word, variables, escapeToken)),
    ),
  ).map((mount) => inNamespace(mount, maker.context.cacheNamespace));
  const script = run.script === null ? null : `/dev/pipes/${run.script.name}`;
  const args =
    script === null
      ? commandLine(run.command, config)
      : commandLine({ kind: "shell", text: script }, config);
  const env = argumentsOf(state);
  const { workingDir, user } = config;
  const of = { args, env: [...config.env, ...env], workingDir, user, script: run.script?.text };
  const inputs: unknown[] = [];
  for (const mount of mounts) inputs.push([mount, await mountKey(maker, mount)]);
  const key = keyOf(state, ["run", of, run.network, inputs]);
  const releases: (() => void)[] = [];
  let lent: Lent | null = null;
  try {
    const layer = await maker.once(key, run.text, async (take) => {
      const opened = [
        ...(await openRunMounts(
          mounts,
          workingDir,
          cacheMounts,
          (from, isWritten) => maker.rootOf(from, isWritten),
          releases,
          maker.context.run.signal,
        )),
      ];
      lent = await openLentMounts(maker.context.client, mounts, maker.place("lent"));
      opened.push(...lent.mounts);
      if (run.script !== null && script !== null) {
        const source = join(maker.place("script"), run.script.name);
        await mkdir(join(source, ".."));
        await writeFile(source, run.script.text);
        await chmod(source, 0o755);
        opened.push({ ...plain, kind: "bind", source, target: script, readOnly: true });
      }
      // Volumes would hide what the command writes there.
      const bare = { ...state.file, config: { ...config, volumes: [] } };
      const isBare = state.imageId !== null && config.volumes.length === 0;
      const imageId = isBare ? state.imageId : await work.keep(bare, passing);
      const all = [...env, ...lent.env, ...[...proxies].map(([name, value]) => `${name}=${value}`)];
      const command = { imageId, args, env: all, mounts: opened, network: run.network };
      const exitCode = await runCommand(maker.context.run, command, async (id) => {
        const own = `${maker.context.directoryOf(id)}/rootfs/upper`;
        // The directory is moved into the image, so a container that remains must give a copy.
        const upper = maker.context.run.kept === "all" ? await copyOfLayer(maker, own) : own;
        const image = await images.get(imageId);
        const targets = mountTargets(await maker.context.container(id));
        await removeMountPoints(upper, images.layerDirectories(image), targets);
        await take(upper);
      });
      if (exitCode !== 0) throw new CommandFailure(args.join(" "), exitCode);
      return null;
    });
    const shown = env.length === 0 ? args : [`|${env.length}`, ...env, ...args];
    return afterStep(state, `RUN ${shown.join(" ")} # buildkit`, config, layer);
  } finally {
    for (const release of releases) release();
    // Assigned in a function, which the compiler does not see.
    await (lent as Lent | null)?.release();
    await maker.closeRoots();
  }
}

function inNamespace(mount: RunMount, namespace: string): RunMount {
  if (mount.type !== "cache" || namespace === "") return mount;
  return { ...mount, id: `${namespace}/${mount.id || mount.target}` };
}

async function copyOfLayer(maker: LayerMaker, upper: string): Promise<string> {
  const { native } = maker.context;
  const destination = maker.place("layer");
  const { archive } = await packed(native, "diff", { upper, compression: "none" });
  await unpackStream(native, { digest: null, diffId: null, devices: "make", destination }, archive);
  return destination;
}

/** Files that a command reads from elsewhere are a part of what it depends on. */
async function mountKey(maker: LayerMaker, mount: RunMount): Promise<unknown> {
  if (mount.type !== "bind") return "";
  const sources = await findSources(await maker.treeOf(mount.from), mount.source || "/");
  const step = {
    sources,
    target: "/",
    owner: null,
    mode: null,
    keepsParents: false,
    exclude: [],
  };
  return await computeSourceKeys(maker.context.native, step, maker.context.run.signal);
}
