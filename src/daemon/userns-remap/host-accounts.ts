/** Reads and creates the host's accounts with the system's tools, which lock the files and use NSS. */

import { appendFile, readFile } from "node:fs/promises";
import { execute, toolEnvironment } from "../../io/programs/execute.ts";
import { errorMessage, failure } from "../../lib/errors.ts";
import { parseSubordinateIds } from "../../model/subordinate-ids.ts";
import type { HostAccounts } from "./resolve.ts";

const timeoutMs = 30_000;
/** The exit code of getent for a key that does not exist. */
const notFoundCode = 2;

export const hostAccounts: HostAccounts = {
  async find(database, key) {
    const [name = "", , id] = (await run("getent", ["--", database, key], notFoundCode)).split(":");
    return id === undefined ? null : { name, id: Number(id) };
  },
  async readRanges(file) {
    const text = await readFile(`/etc/${file}`, "utf8").catch((error: NodeJS.ErrnoException) => {
      if (error.code === "ENOENT") return "";
      const message = `reading /etc/${file} for userns-remap: ${errorMessage(error)}`;
      throw failure("failed-precondition", message, error);
    });
    return parseSubordinateIds(text);
  },
  async addUser(name) {
    const hasGroup = (await hostAccounts.find("group", name)) !== null;
    const group = hasGroup ? `--gid=${name}` : "--user-group";
    await run("useradd", ["--system", "--no-create-home", "--shell=/bin/false", group, name]);
  },
  async addRange(file, { name, start, count }) {
    // usermod does not create the file.
    await appendFile(`/etc/${file}`, "", { mode: 0o644 });
    await run("usermod", [`--add-${file}s`, `${start}-${start + count - 1}`, name]);
  },
};

async function run(program: string, args: readonly string[], acceptedCode = 0): Promise<string> {
  const options = { timeoutMs, env: toolEnvironment() };
  const { problem, exitCode, stdout } = await execute(program, args, options);
  if (problem === null || exitCode === acceptedCode) return stdout;
  throw failure("failed-precondition", `running ${program} for userns-remap: ${problem}`);
}
