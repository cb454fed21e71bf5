/**
 * Parses a container's security options, such as `seccomp=…` and `no-new-privileges`. See
 * daemon/daemon_unix.go in moby.
 */

import { failure } from "../../lib/errors.ts";
import { checkJsonLimits } from "../../lib/json-limits.ts";
import type { ContainerSpec } from "../../model/task.ts";
import type { GoJsonReader } from "./go-json-reader.ts";

type Security = Pick<ContainerSpec, "noNewPrivileges" | "seccomp">;

/**
 * Returns the original options and the settings that they specify. A privileged container has no
 * seccomp filter unless it requests one.
 */
export function readSecurityOptions(
  hostConfig: GoJsonReader,
  privileged: boolean,
): Security & { readonly options: readonly string[] } {
  const options = hostConfig.strings("SecurityOpt");
  let security: Security = {
    noNewPrivileges: false,
    seccomp: privileged ? "unconfined" : null,
  };
  for (const option of options) security = { ...security, ...readOption(option) };
  return { ...security, options };
}

function readOption(option: string): Partial<Security> {
  if (option === "no-new-privileges") return { noNewPrivileges: true };
  // `writable-cgroups` is applied when the mounts are set up.
  if (option === "disable" || option === "writable-cgroups") return {};
  // Older clients use a colon as the separator.
  const separatorIndex = option.includes("=") ? option.indexOf("=") : option.indexOf(":");
  if (separatorIndex < 0)
    throw failure("invalid", `invalid --security-opt 1: ${JSON.stringify(option)}`);
  const value = option.slice(separatorIndex + 1);
  switch (option.slice(0, separatorIndex)) {
    case "seccomp":
      return { seccomp: readSeccomp(value) };
    case "no-new-privileges":
      return { noNewPrivileges: readFlag(value, option) };
    case "label":
    case "apparmor":
      // The engine reads the label and the profile name from the original options.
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
    throw failure("invalid", `Decoding seccomp profile failed: ${value} is not valid JSON`, error);
  }
  return { profile: value };
}

/** Parses a boolean like Go's strconv.ParseBool. */
function readFlag(value: string, option: string): boolean {
  if (["1", "t", "T", "true", "TRUE", "True"].includes(value)) return true;
  if (["0", "f", "F", "false", "FALSE", "False"].includes(value)) return false;
  throw failure("invalid", `invalid --security-opt 2: ${JSON.stringify(option)}`);
}
