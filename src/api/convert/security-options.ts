/** Security options of a container: `seccomp=…`, `no-new-privileges` and the like (moby daemon/daemon_unix.go). */

import { failure } from "../../lib/errors.ts";
import { checkJsonLimits } from "../../lib/json-limits.ts";
import type { ContainerSpec } from "../../model/task.ts";
import type { GoJsonReader } from "./go-json-reader.ts";

type Security = Pick<ContainerSpec, "noNewPrivileges" | "seccomp">;

/** The options as written, and what they mean. A privileged container has no filter of system calls unless it asks for one. */
export function readSecurityOptions(
  host: GoJsonReader,
  privileged: boolean,
): Security & { readonly options: readonly string[] } {
  const options = host.texts("SecurityOpt");
  let security: Security = {
    noNewPrivileges: false,
    seccomp: privileged ? "unconfined" : null,
  };
  for (const option of options) security = { ...security, ...readOption(option, host) };
  return { ...security, options };
}

function readOption(option: string, host: GoJsonReader): Partial<Security> {
  if (option === "no-new-privileges") return { noNewPrivileges: true };
  // Groups are a matter of the mounts.
  if (option === "disable" || option === "writable-cgroups") return {};
  // Older clients write a colon.
  const at = option.includes("=") ? option.indexOf("=") : option.indexOf(":");
  if (at < 0) throw failure("invalid", `invalid --security-opt 1: ${JSON.stringify(option)}`);
  const value = option.slice(at + 1);
  switch (option.slice(0, at)) {
    case "seccomp":
      return { seccomp: readSeccomp(value) };
    case "no-new-privileges":
      return { noNewPrivileges: readFlag(value, option) };
    case "label":
      if (value === "disable") return {};
      throw host.unsupported(`SELinux labels are not supported (--security-opt ${option})`);
    case "apparmor":
      // The engine reads the profile from the options as written.
      return {};
    case "writable-cgroups":
      if (value === "true" || value === "false") return {};
      throw failure("invalid", `invalid --security-opt 2: ${JSON.stringify(option)}`);
    default:
      throw failure("invalid", `invalid --security-opt 2: ${JSON.stringify(option)}`);
  }
}

function readSeccomp(value: string): ContainerSpec["seccomp"] {
  if (value === "unconfined") return value;
  if (value === "" || value === "builtin") return null;
  checkJsonLimits(value, "the seccomp profile");
  try {
    JSON.parse(value);
  } catch (error) {
    throw failure("invalid", `Decoding seccomp profile failed: ${value} is no JSON`, error);
  }
  return { profile: value };
}

/** Go's strconv.ParseBool. */
function readFlag(value: string, option: string): boolean {
  if (["1", "t", "T", "true", "TRUE", "True"].includes(value)) return true;
  if (["0", "f", "F", "false", "FALSE", "False"].includes(value)) return false;
  throw failure("invalid", `invalid --security-opt 2: ${JSON.stringify(option)}`);
}
