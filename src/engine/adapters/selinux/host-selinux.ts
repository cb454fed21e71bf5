/** Reads the host's SELinux policy, and labels files with chcon. */
import { readFile, realpath, writeFile } from "node:fs/promises";
import { runProgram } from "../../../io/files/mount.ts";
import { execute } from "../../../io/programs/execute.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import { formatContext, parseContext, type SelinuxContext } from "../../../model/selinux.ts";
import type { Selinux } from "../../selinux/selinux.ts";

/** @limit Containers: Time to set the SELinux labels of one mount, in milliseconds. The container does not start. */
const relabelTimeoutMs: number = 30 * 60_000;
const lookupTimeoutMs = 30_000;
/** The type that package/shoal.cil defines for the files that containers share. */
const sharedType = "shoal_shared_file_t";

/** Throws if the host's policy cannot confine containers. */
export async function openSelinux(ownDirectories: readonly string[]): Promise<Selinux> {
  const { layer, ...contexts } = await readContexts().catch((error: unknown) => {
    throw failure(
      "failed-precondition",
      `applying the setting selinux-enabled: ${errorMessage(error)}; install an SELinux policy for containers, or remove the setting`,
      error,
    );
  });
  const sharedLabel = formatContext({ ...contexts.file, type: sharedType });
  return {
    ...contexts,
    sharedLabel: (await isValid(sharedLabel)) ? sharedLabel : formatContext(contexts.file),
    ownDirectories: await Promise.all(ownDirectories.map((path) => realpath(path))),
    isValid,
    canRelabel,
    readLabel: (path) => runProgram("stat", ["--printf=%C", "--", path], lookupTimeoutMs),
    relabel,
    labelLayers: (directories) => labelLayers(directories, formatContext(layer)),
  };
}

async function readContexts(): Promise<Record<"process" | "file" | "layer", SelinuxContext>> {
  const policy = await readSetting("/etc/selinux/config", "SELINUXTYPE");
  const read = async (key: string) => {
    const label = await readSetting(`/etc/selinux/${policy}/contexts/lxc_contexts`, key);
    const context = parseContext(label);
    if (await isValid(formatContext(context))) return context;
    throw new Error(`the loaded policy does not define ${label}`);
  };
  return { process: await read("process"), file: await read("file"), layer: await read("ro_file") };
}

async function readSetting(path: string, key: string): Promise<string> {
  const pattern = new RegExp(`^\\s*${key}\\s*=\\s*"?([^\\s"]+)`, "m");
  const value = pattern.exec(await readFile(path, "utf8"))?.[1];
  if (value === undefined) throw new Error(`${path} does not set ${key}`);
  return value;
}

async function isValid(label: string): Promise<boolean> {
  try {
    await writeFile("/sys/fs/selinux/context", label, { flag: "r+" });
    return true;
  } catch (error) {
    if (["EINVAL", "EFBIG"].includes((error as NodeJS.ErrnoException).code ?? "")) return false;
    throw error;
  }
}

async function canRelabel(path: string): Promise<boolean> {
  const args = ["--noheadings", "--raw", "--output=OPTIONS", "--target", path];
  const mounts = (await runProgram("findmnt", args, lookupTimeoutMs)).trim().split("\n");
  const options = mounts.at(-1)?.split(",") ?? [];
  return options.includes("seclabel") && options.includes("rw");
}

async function labelLayers(directories: readonly string[], label: string): Promise<void> {
  if (directories.length === 0) return;
  const args = ["--format=%C", "--", ...directories];
  const labels = (await runProgram("stat", args, lookupTimeoutMs)).split("\n");
  const unlabeled = directories.filter((_directory, index) => labels[index] !== label);
  if (unlabeled.length > 0) await relabel(unlabeled, label);
}

async function relabel(paths: readonly string[], label: string): Promise<void> {
  // Given the parts of a label, chcon does not write to the files that already have it.
  const { user, role, type, level } = parseContext(label);
  const args = ["-RPh", "-u", user, "-r", role, "-t", type, "-l", level, "--", ...paths];
  const options = { timeoutMs: relabelTimeoutMs, env: { ...process.env, LC_ALL: "C" } };
  const { problem } = await execute("chcon", args, options);
  // Another container may delete files meanwhile, and a submount may store no labels.
  const reason = problem
    ?.split("\n")
    .find((line) => !/: (No such file or directory|Operation not supported)$/.test(line));
  if (reason === undefined) return;
  throw failure("invalid", `setting the SELinux label of ${paths[0]} with chcon: ${reason}`);
}
