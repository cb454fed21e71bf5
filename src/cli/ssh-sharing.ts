/** Lets the ssh processes of one command share a login, through OpenSSH's connection multiplexing. */
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { sshArguments } from "../io/ssh/ssh-destination.ts";
import type { SshEndpoint } from "./host.ts";

/** The master ends by itself this long after its last connection, also if the command is killed. */
const persistSeconds = 3;
const readConfigurationMsMax = 5_000;
/** The path of a socket has at most 104 bytes on macOS, and ssh appends 17 while it creates one. */
const usableDirectory = /^[\w./-]{1,64}$/;

export interface SharedLogin {
  /** The options of ssh, each as `NAME=VALUE`. */
  readonly options: readonly string[];
  close(): void;
}

/** Returns null if it is not possible, or if the user's configuration already shares connections. */
export function shareLogin({ destination, options }: SshEndpoint): SharedLogin | null {
  if (process.platform === "win32" || !usableDirectory.test(tmpdir())) return null;
  const { status, stdout } = spawnSync("ssh", ["-G", ...sshArguments(destination, options)], {
    encoding: "utf8",
    stdio: ["ignore", "pipe", "ignore"],
    timeout: readConfigurationMsMax,
  });
  if (status !== 0 || !/^controlmaster false$/m.test(stdout) || /^controlpath /m.test(stdout)) {
    return null;
  }
  let directory: string;
  try {
    directory = mkdtempSync(join(tmpdir(), "shoal-ssh-"));
  } catch {
    // Without a writable directory, each connection logs in by itself.
    return null;
  }
  const close = () => {
    process.off("exit", close);
    rmSync(directory, { recursive: true, force: true });
  };
  process.once("exit", close);
  const path = join(directory, "s");
  return {
    options: ["ControlMaster=auto", `ControlPath=${path}`, `ControlPersist=${persistSeconds}`],
    close,
  };
}
