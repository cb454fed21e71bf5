/** Asks the container core whether this host can run containers in a user namespace. */
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import type { UserNamespaceSupport } from "../../model/user-namespace.ts";
import { execute } from "../programs/execute.ts";

const checkTimeoutMs = 30_000;
/** An operator can put each of these on a file system of its own. */
const mappedDirectories = ["containers", "layers", "volumes"];

/** Writes no file. If the data root does not exist yet, it checks the directory that would hold it. */
export async function checkUserNamespaces(
  coreBinary: string,
  dataRoot: string,
  defaultRuntime?: string,
): Promise<UserNamespaceSupport> {
  if (defaultRuntime !== undefined) {
    const problem = `its "default-runtime" is ${defaultRuntime}, and only the built-in runtime maps IDs`;
    return { problem, mapsTmpfs: false };
  }
  const paths = new Set(mappedDirectories.map((name) => findExisting(join(dataRoot, name))));
  const args = ["check-userns", ...paths];
  const { problem, stdout } = await execute(coreBinary, args, { timeoutMs: checkTimeoutMs });
  try {
    if (problem === null) return JSON.parse(stdout) as UserNamespaceSupport;
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
  }
  const reason = problem?.split("\n")[0] ?? "its output is not JSON";
  return { problem: `${coreBinary} check-userns: ${reason}`, mapsTmpfs: false };
}

function findExisting(path: string): string {
  return existsSync(path) ? path : findExisting(dirname(path));
}
