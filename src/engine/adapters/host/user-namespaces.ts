/** Reads what the host offers to user namespaces, and stores the ranges that the node has assigned. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { readJson, writeFileAtomic } from "../../../io/files/atomic-files.ts";
import { checkUserNamespaces } from "../../../io/native/user-namespace-check.ts";
import { parseSubordinateIds } from "../../../model/subordinate-ids.ts";
import type { UserNamespaceSupport } from "../../../model/user-namespace.ts";
import type { UserNamespaceHost } from "../../user-namespaces/user-namespaces.ts";

/** A failed check is repeated in the background after this time, because its cause can be removed. */
const recheckMs = 60_000;

export function createUserNamespaceHost(
  coreBinary: string,
  dataRoot: string,
  defaultRuntime?: string,
): UserNamespaceHost {
  const rangesPath = join(dataRoot, "user-namespaces.json");
  let support: Promise<UserNamespaceSupport> | null = null;
  let isCheckPending = false;
  const check = async () => {
    isCheckPending = true;
    const result = await checkUserNamespaces(coreBinary, dataRoot, defaultRuntime);
    support = Promise.resolve(result);
    isCheckPending = result.problem !== null;
    if (isCheckPending) setTimeout(check, recheckMs).unref();
    return result;
  };
  return {
    support() {
      support ??= check();
      return support;
    },
    async recheck() {
      if (!isCheckPending) await check();
    },
    async readReservedIds() {
      const accounts = (await readAll(["/etc/passwd", "/etc/group"])).matchAll(
        /^[^:\n]*:[^:\n]*:(\d+):/gm,
      );
      return [
        ...parseSubordinateIds(await readAll(["/etc/subuid", "/etc/subgid"])),
        ...Array.from(accounts, ([, id]) => ({ start: Number(id), count: 1 })),
      ];
    },
    async loadRanges() {
      const entries = Object.entries((await readJson(rangesPath)) ?? {});
      return new Map(entries.map(([owner, hostId]) => [owner, Number(hostId)]));
    },
    saveRanges: (ranges) =>
      writeFileAtomic(rangesPath, `${JSON.stringify(Object.fromEntries(ranges), null, 2)}\n`),
  };
}

/** Concatenates the files that exist. */
async function readAll(paths: readonly string[]): Promise<string> {
  const read = (path: string) =>
    readFile(path, "utf8").catch((error: NodeJS.ErrnoException) => {
      if (error.code === "ENOENT") return "";
      throw error;
    });
  return (await Promise.all(paths.map(read))).join("\n");
}
