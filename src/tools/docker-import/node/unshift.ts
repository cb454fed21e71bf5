/**
 * Copies a volume of a dockerd with `userns-remap`, so that its files have the IDs that the container
 * sees. tar reads them in a user namespace, where the kernel translates owners, ACLs and capabilities.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, writeFile } from "node:fs/promises";
import { execute } from "../../../io/programs/execute.ts";
import { failure } from "../../../lib/errors.ts";
import type { IdMapping, IdRange } from "../../../model/user-namespace.ts";
import { withDeadline } from "../deadline.ts";
import { requestTimeoutMs, treeTimeoutMs } from "../limits.ts";
import { watchCopy } from "./copy-tree.ts";

const tarOptions = ["--numeric-owner", "--xattrs", "--xattrs-include=*", "--file=-"];
/** tar leaves out sockets, which their server creates again. */
const readOptions = ["--create", "--format=posix", "--sparse", "--warning=no-file-ignored", "."];
const writeOptions = ["--extract", "--preserve-permissions", "--warning=no-timestamp"];

/** Returns why a copy could not keep every owner, or null if it can. */
export async function findUnmappedOwner(path: string, mapping: IdMapping): Promise<string | null> {
  const within = (test: string, ranges: readonly IdRange[]) =>
    ranges
      .map(({ hostId, size }) => `${test} +${hostId - 1} ${test} -${hostId + size}`)
      .join(" -o ");
  const isMapped = `( ${within("-uid", mapping.uids)} ) ( ${within("-gid", mapping.gids)} )`;
  const args = [path, ...`-ignore_readdir_race ! ( ${isMapped} ) -print -quit`.split(" ")];
  const { problem, stdout } = await execute("find", args, { timeoutMs: treeTimeoutMs });
  if (problem !== null) throw failure("internal", `reading the owners in ${path}: ${problem}`);
  if (stdout === "") return null;
  return `the owner or group of ${JSON.stringify(stdout.trimEnd())} is outside the ranges of userns-remap`;
}

/** Creates `target`. It only reads `source`, which no container may be using. */
export async function copyUnshifted(
  source: string,
  target: string,
  mapping: IdMapping,
  idleMs: number,
): Promise<void> {
  const problem = await findUnmappedOwner(source, mapping);
  if (problem !== null) throw failure("failed-precondition", `copying ${source}: ${problem}`);
  await mkdir(target, { mode: 0o700 });
  await withUserNamespace(mapping, async (pid) => {
    const writer = spawn("tar", [...tarOptions, ...writeOptions], {
      cwd: target,
      stdio: ["pipe", "ignore", "pipe"],
    });
    const reader = spawn(
      "nsenter",
      ["--user", `--target=${pid}`, "tar", ...tarOptions, ...readOptions],
      { cwd: source, stdio: ["ignore", "pipe", "pipe"] },
    );
    reader.stdout.pipe(writer.stdin).on("error", () => reader.stdout.resume());
    const children = [writer, reader];
    try {
      const outputs = await Promise.all(
        children.map((child) => watchCopy(child, "tar", source, idleMs)),
      );
      // tar only warns about an attribute that it could not copy.
      const warnings = outputs.join("\n").trim();
      if (warnings !== "") throw failure("internal", `copying ${source}: ${warnings}`);
    } finally {
      for (const child of children) child.kill("SIGKILL");
      reader.stdout.destroy();
    }
  });
}

/** Calls `use` with a process in a new user namespace. That process ends with its input. */
async function withUserNamespace(mapping: IdMapping, use: (pid: number) => Promise<void>) {
  const holder = spawn("unshare", ["--user", "sh", "-c", "echo; read line"]);
  try {
    const failed = once(holder.stderr, "data").then(([text]) => {
      throw failure("internal", `creating a user namespace: ${String(text).trim()}`);
    });
    await once(holder, "spawn");
    const ready = Promise.race([once(holder.stdout, "data"), failed]);
    await withDeadline("creating a user namespace", requestTimeoutMs, ready);
    for (const kind of ["uid", "gid"] as const) {
      const lines = mapping[`${kind}s`].map(
        ({ containerId, hostId, size }) => `${containerId} ${hostId} ${size}\n`,
      );
      await writeFile(`/proc/${holder.pid}/${kind}_map`, lines.join(""));
    }
    await use(Number(holder.pid));
  } finally {
    holder.stdin.destroy();
  }
}
