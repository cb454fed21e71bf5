/** Applies Dockerfile instructions to an image configuration. */

import type { ImageConfig } from "../../model/image.ts";
import { type Escape, expandWord, expandWords, type Lookup } from "./expand.ts";
import type { Command, Instruction } from "./instructions.ts";
import { exposedPortsMax } from "./limits.ts";
import { InstructionError, withLineNumber } from "./parse-error.ts";
import type { BuildRules } from "./rules.ts";

const defaultShell: readonly string[] = ["/bin/sh", "-c"];

/** Returns the argument list of a command. The shell form is run by the image's shell. */
export function commandLine(
  command: Command,
  config: Pick<ImageConfig, "shell">,
): readonly string[] {
  if (command.kind === "exec") return command.args;
  return [...(config.shell.length === 0 ? defaultShell : config.shell), command.text];
}

/** Resolves `path` against `directory` to an absolute path without `.` and `..` segments. */
export function resolvePath(directory: string, path: string): string {
  const parts: string[] = [];
  for (const part of (path.startsWith("/") ? path : `${directory}/${path}`).split("/")) {
    if (part === "..") parts.pop();
    else if (part !== "" && part !== ".") parts.push(part);
  }
  return `/${parts.join("/")}`;
}

/**
 * Returns the configuration after an instruction that changes no files. ENTRYPOINT clears the
 * command unless `hasCommand` says that CMD was set in the same stage.
 */
export function applyConfigInstruction(
  config: ImageConfig,
  instruction: Instruction,
  options: {
    readonly variables: Lookup;
    readonly escape: Escape;
    readonly hasCommand: boolean;
    readonly rules: BuildRules;
  },
): ImageConfig {
  const { variables, escape: escapeToken, rules } = options;
  const toArguments = (command: Command | null) =>
    command === null && rules.emptyCommand === "cleared"
      ? []
      : commandLine(command ?? { kind: "shell", text: "" }, config);
  return withLineNumber(instruction.line, () => {
    const expand = (word: string) => expandWord(word, variables, escapeToken);
    switch (instruction.kind) {
      case "env":
        return {
          ...config,
          env: withVariables(config.env, expandPairs(instruction.pairs, expand)),
        };
      case "label": {
        const labels = Object.fromEntries(expandPairs(instruction.pairs, expand));
        return { ...config, labels: { ...config.labels, ...labels } };
      }
      case "cmd":
        return { ...config, command: toArguments(instruction.command) };
      case "entrypoint":
        return {
          ...config,
          entrypoint: toArguments(instruction.command),
          command: options.hasCommand ? config.command : [],
        };
      case "expose": {
        const ports = parseExposedPorts(expandWords(instruction.ports, variables, escapeToken));
        return { ...config, exposedPorts: union(config.exposedPorts, ports) };
      }
      case "healthcheck":
        return { ...config, health: instruction.health };
      case "onbuild":
        return { ...config, onBuild: [...config.onBuild, instruction.trigger] };
      case "shell":
        return { ...config, shell: instruction.shell };
      case "volume": {
        const paths = instruction.paths.map(expand);
        if (paths.some((path) => path.trim() === "")) {
          throw new InstructionError("VOLUME specified can not be an empty string");
        }
        return { ...config, volumes: union(config.volumes, paths) };
      }
      case "workdir": {
        const path = expand(instruction.value) || config.workingDir;
        const isKept = path.startsWith("/") && rules.workingDirectory === "as written";
        return { ...config, workingDir: isKept ? path : resolvePath(config.workingDir, path) };
      }
      case "user":
        return { ...config, user: expand(instruction.value) };
      case "stopsignal":
        return { ...config, stopSignal: expand(instruction.value) };
      default:
        return config;
    }
  });
}

function expandPairs(
  pairs: readonly (readonly [string, string])[],
  expand: (word: string) => string,
): readonly (readonly [string, string])[] {
  return pairs.map(([name, value]) => [expand(name), expand(value)]);
}

/** Returns the environment with the given variables set. */
export function withVariables(
  env: readonly string[],
  pairs: readonly (readonly [string, string])[],
): readonly string[] {
  const entries = new Map(pairs.map(([name, value]) => [name, `${name}=${value}`]));
  const [singleName] = entries.size === 1 ? entries.keys() : [];
  // A variable that is set again keeps its position.
  const updated = env.map((entry) => {
    // Fast path: most instructions set a single variable, so avoid extracting the name of every
    // entry.
    if (singleName !== undefined && !entry.startsWith(singleName)) return entry;
    const name = entry.slice(0, Math.max(0, entry.indexOf("=")));
    const replacement = entries.get(name);
    entries.delete(name);
    return replacement ?? entry;
  });
  return updated.concat([...entries.values()]);
}

function parseExposedPorts(words: readonly string[]): readonly string[] {
  let count = 0;
  return words.flatMap((word) => {
    const ports = parsePortRange(word);
    count += ports.length;
    if (count <= exposedPortsMax) return ports;
    throw new InstructionError(`EXPOSE can name at most ${exposedPortsMax} ports`);
  });
}

/** Expands `80`, `53/udp` or `8000-8010` into individual ports. A host's part, as in `8080:80`, is dropped. */
function parsePortRange(text: string): readonly string[] {
  const match =
    /^(?:(?:[\da-f.:[\]]*:)?[\d-]*:)?(\d{1,5})(?:-(\d{1,5}))?(?:\/(tcp|udp|sctp)?)?$/i.exec(text);
  const first = Number(match?.[1] ?? 0);
  const last = Number(match?.[2] ?? first);
  if (match === null || first < 1 || last < first || last > 65_535) {
    throw new InstructionError(`invalid containerPort: ${text}`);
  }
  const protocol = (match[3] ?? "tcp").toLowerCase();
  return Array.from({ length: last - first + 1 }, (_, offset) => `${first + offset}/${protocol}`);
}

function union(list: readonly string[], more: readonly string[]): readonly string[] {
  return [...new Set([...list, ...more])];
}
