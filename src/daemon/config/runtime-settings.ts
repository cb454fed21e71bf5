/** Reads the settings `runtimes` and `default-runtime` (moby daemon/runtime_unix.go). */
import type { ContainerDefaults } from "../../engine/containers/defaults.ts";
import { failure } from "../../lib/errors.ts";
import { isBuiltInRuntime, nvidiaRuntime, type OciRuntime } from "../../model/runtimes.ts";
import type { Settings } from "./settings.ts";

/**
 * @limit Containers: Runtimes of a node.
 *
 * Every manager stores their names.
 */
const runtimesMax = 64;
/** Earlier releases accepted these as the default without an entry in `runtimes`. */
const runcAlternatives = ["crun", "youki"];

export interface RuntimeSettings {
  readonly defaults: Pick<ContainerDefaults, "runtimes" | "defaultRuntime" | "nvidiaRuntime">;
  /** The warnings for `docker info`. */
  readonly warnings: readonly string[];
}

/** Throws ShoalError("invalid") for a setting that dockerd rejects too, or that would weaken isolation. */
export function readRuntimeSettings(settings: Settings): RuntimeSettings {
  const entries = groupEntries(settings.list("runtimes"));
  const defaultName = settings.text("default-runtime") ?? "";
  const hasNvidia = entries.delete(nvidiaRuntime) || defaultName === nvidiaRuntime;
  const runtimes = [...entries].flatMap(([name, fields]) => readRuntime(name, fields) ?? []);
  const isExternal = (name: string) => runtimes.some((runtime) => runtime.name === name);
  const warnings = [...entries.keys()]
    .filter((name) => !isExternal(name))
    .map((name) => `WARNING: The setting "runtimes": ${name} has no effect. ${shimAdvice}`);
  if (hasNvidia) warnings.push(nvidiaWarning);
  if (entries.has(defaultName) && !isExternal(defaultName)) {
    throw failure("invalid", `the default runtime ${defaultName} cannot be used. ${shimAdvice}`);
  }
  const isKnown = ["", nvidiaRuntime].includes(defaultName) || isBuiltInRuntime(defaultName);
  if (!isKnown && !isExternal(defaultName)) {
    const remedy = `add it to "runtimes", or pass --add-runtime ${defaultName}=PATH`;
    if (!runcAlternatives.includes(defaultName)) {
      const problem = `specified default runtime '${defaultName}' does not exist`;
      throw failure("invalid", `${problem}; ${remedy}`);
    }
    warnings.push(
      `WARNING: The setting "default-runtime": ${defaultName} has no effect. To use that runtime, ${remedy}.`,
    );
  }
  return {
    defaults: {
      ...(runtimes.length > 0 && { runtimes }),
      ...(isExternal(defaultName) && { defaultRuntime: defaultName }),
      ...(hasNvidia && { nvidiaRuntime: defaultName === nvidiaRuntime ? "default" : "available" }),
    },
    warnings,
  };
}

const shimAdvice =
  'Shoal does not run containerd shims; replace "runtimeType" with the "path" of an OCI runtime.';
const nvidiaWarning =
  'WARNING: Shoal does not run the nvidia runtime, but adds the GPUs in NVIDIA_VISIBLE_DEVICES itself.\n         The driver\'s libraries are mounted only if "nvidia-ctk cdi generate" has described them in /etc/cdi or /var/run/cdi.';

/** Groups `NAME=FIELD=VALUE` from the file, and `NAME=PATH` from the flag, by name. */
function groupEntries(items: readonly string[]): Map<string, Map<string, string>> {
  const entries = new Map<string, Map<string, string>>();
  for (const item of items) {
    const [, name, field = "path", value = ""] = /^([^=]+)=(?:(\w+)=)?(.*)$/s.exec(item) ?? [];
    if (name === undefined) throw failure("invalid", `invalid runtime argument: ${item}`);
    if (isBuiltInRuntime(name)) {
      const remedy = `choose another name in the setting "runtimes", such as ${name}-external`;
      throw failure("invalid", `runtime name '${name}' is reserved: ${remedy}`);
    }
    const fields = entries.get(name) ?? new Map<string, string>();
    if (field === "path" && fields.has(field)) {
      throw failure("invalid", `runtime '${name}' was already defined`);
    }
    // dockerd ignores the case of field names, and unknown fields such as `args`.
    entries.set(name, fields.set(field.toLowerCase(), value));
  }
  if (entries.size <= runtimesMax) return entries;
  throw failure("invalid", `${entries.size} runtimes exceed the limit of ${runtimesMax}`);
}

/** Returns null for a containerd shim. */
function readRuntime(name: string, fields: ReadonlyMap<string, string>): OciRuntime | null {
  const invalid = (problem: string) => failure("invalid", `runtime ${name}: ${problem}`);
  const [path, type] = [fields.get("path"), fields.get("runtimetype")];
  if (!path && !type) throw invalid("either a runtimeType or a path must be configured");
  if (!path) return null;
  if (type) throw invalid("cannot configure both path and runtimeType for the same runtime");
  if (fields.has("options")) throw invalid("options cannot be used with a path runtime");
  if (path.includes("/") && !path.startsWith("/")) {
    throw invalid(`the path ${path} must be absolute, or the name of a program in PATH`);
  }
  const args = parseStringList(fields.get("runtimeargs") ?? "null");
  if (args === null) throw invalid('runtimeArgs must be a list of strings: ["…"]');
  // dockerd passes the arguments through a shell, so "--flag value" is two arguments.
  return { name, path, args: args.flatMap((arg) => arg.split(/\s+/).filter(Boolean)) };
}

function parseStringList(json: string): readonly string[] | null {
  try {
    const value: unknown = JSON.parse(json) ?? [];
    return Array.isArray(value) && value.every((item) => typeof item === "string") ? value : null;
  } catch {
    return null;
  }
}
