/** Changes that instructions make in an image's configuration. */

import type { ImageConfig } from "../../model/image.ts";
import { type Escape, expandWord, expandWords, type Lookup } from "./expand.ts";
import type { Command, Instruction } from "./instructions.ts";
import { exposedPortsMax } from "./limits.ts";
import { onLine, Refusal } from "./parse-error.ts";

const usualShell: readonly string[] = ["/bin/sh", "-c"];

/** The arguments of a command; text is for the image's shell. */
export function commandLine(
  command: Command,
  config: Pick<ImageConfig, "shell">,
): readonly string[] {
  if (command.kind === "exec") return command.args;
  return [...(config.shell.length === 0 ? usualShell : config.shell), command.text];
}

/** An absolute path, from `directory` on where it is relative, without `.` and `..`. */
export function pathFrom(directory: string, path: string): string {
  const parts: string[] = [];
  for (const part of (path.startsWith("/") ? path : `${directory}/${path}`).split("/")) {
    if (part === "..") parts.pop();
    else if (part !== "" && part !== ".") parts.push(part);
  }
  return `/${parts.join("/")}`;
}

/** The configuration after an instruction that changes no file. `hasCommand`: a CMD of the same stage stays at an ENTRYPOINT. */
export function configured(
  config: ImageConfig,
  instruction: Instruction,
  options: {
    readonly variables: Lookup;
    readonly escape: Escape;
    readonly hasCommand: boolean;
  },
): ImageConfig {
  const { variables, escape: escapeToken } = options;
  return onLine(instruction.line, () => {
    const expand = (word: string) => expandWord(word, variables, escapeToken);
    switch (instruction.kind) {
      case "env":
        return { ...config, env: withVariables(config.env, expanded(instruction.pairs, expand)) };
      case "label": {
        const labels = Object.fromEntries(expanded(instruction.pairs, expand));
        return { ...config, labels: { ...config.labels, ...labels } };
      }
      case "cmd": {
        const { command } = instruction;
        return { ...config, command: command === null ? [] : commandLine(command, config) };
      }
      case "entrypoint": {
        const { command } = instruction;
        return {
          ...config,
          entrypoint: command === null ? [] : commandLine(command, config),
          command: options.hasCommand ? config.command : [],
        };
      }
      case "expose": {
        const ports = allPortsOf(expandWords(instruction.ports, variables, escapeToken));
        return { ...config, exposedPorts: union(config.exposedPorts, ports) };
      }
      case "healthcheck":
        return { ...config, health: instruction.health };
      case "onbuild":
        return { ...config, onBuild: [...config.onBuild, instruction.trigger] };
      case "shell":
        return { ...config, shell: instruction.shell };
      case "volume":
        return { ...config, volumes: union(config.volumes, instruction.paths.map(expand)) };
      case "workdir":
        return { ...config, workingDir: pathFrom(config.workingDir, expand(instruction.value)) };
      case "user":
        return { ...config, user: expand(instruction.value) };
      case "stopsignal":
        return { ...config, stopSignal: expand(instruction.value) };
      default:
        return config;
    }
  });
}

function expanded(
  pairs: readonly (readonly [string, string])[],
  expand: (word: string) => string,
): readonly (readonly [string, string])[] {
  return pairs.map(([name, value]) => [expand(name), expand(value)]);
}

/** The environment with all of these variables set. */
export function withVariables(
  env: readonly string[],
  pairs: readonly (readonly [string, string])[],
): readonly string[] {
  const entries = new Map(pairs.map(([name, value]) => [name, `${name}=${value}`]));
  const [only] = entries.size === 1 ? entries.keys() : [];
  // A variable that is set again keeps its position.
  const updated = env.map((entry) => {
    // Most instructions set one variable, which needs no copy of every name.
    if (only !== undefined && !entry.startsWith(only)) return entry;
    const name = entry.slice(0, Math.max(0, entry.indexOf("=")));
    const replacement = entries.get(name);
    entries.delete(name);
    return replacement ?? entry;
  });
  return updated.concat([...entries.values()]);
}

function allPortsOf(words: readonly string[]): readonly string[] {
  let count = 0;
  return words.flatMap((word) => {
    const ports = portsOf(word);
    count += ports.length;
    if (count <= exposedPortsMax) return ports;
    throw new Refusal(`EXPOSE can name at most ${exposedPortsMax} ports`);
  });
}

/** `80`, `53/udp` or `8000-8010`, each port by itself. */
function portsOf(text: string): readonly string[] {
  const match = /^(\d{1,5})(?:-(\d{1,5}))?(?:\/(tcp|udp|sctp))?$/i.exec(text);
  const first = Number(match?.[1] ?? 0);
  const last = Number(match?.[2] ?? first);
  if (match === null || first < 1 || last < first || last > 65_535) {
    throw new Refusal(`invalid containerPort: ${text}`);
  }
  const protocol = (match[3] ?? "tcp").toLowerCase();
  return Array.from({ length: last - first + 1 }, (_, at) => `${first + at}/${protocol}`);
}

function union(list: readonly string[], more: readonly string[]): readonly string[] {
  return [...new Set([...list, ...more])];
}
