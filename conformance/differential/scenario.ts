/** A scenario of the differential tester: shell commands that run unchanged against both engines. */
import { probeScript, type SectionName } from "./probe.ts";

/** How the output of a step is parsed before it is compared. */
export type Format = "text" | "lines" | "json" | "probe" | "http";

export interface Step {
  /** The command up to its options, such as `docker run -d --name one`. */
  readonly head: string;
  /** Options with their values. The shrinker removes them one at a time. */
  readonly options: readonly string[];
  /** The rest of the command. */
  readonly tail: string;
  readonly format: Format;
  /** Sections of the probe script, which is appended to the command. */
  readonly sections: readonly SectionName[];
  /** Whether containers or tasks may change state, so that the runner waits for them afterwards. */
  readonly settles: boolean;
  /** If this step fails, the scenario ends after the next step, which inspects what the failure left. */
  readonly isEssential?: true;
}

export interface Scenario {
  /** A swarm scenario needs engines in swarm mode, where dockerd cannot use live restore. */
  readonly mode: "containers" | "swarm";
  readonly steps: readonly Step[];
}

/** The one step that is not a shell command: the runner restarts the daemon itself. */
export const restartDaemon = "# restart the daemon";

/** Returns a step that leaves the state of containers unchanged. */
export function step(head: string, options: readonly string[] = [], tail = ""): Step {
  return { head, options, tail, format: "text", sections: [], settles: false };
}

/** Returns a step after which the runner waits for containers and tasks to reach a stable state. */
export function change(head: string, options: readonly string[] = [], tail = ""): Step {
  return { ...step(head, options, tail), settles: true };
}

export function withFormat(format: Format, base: Step): Step {
  return { ...base, format };
}

export function withProbe(sections: readonly SectionName[], base: Step): Step {
  return { ...base, format: "probe", sections };
}

/** Quotes a word for the shell. */
export function quote(word: string): string {
  return `'${word.replaceAll("'", `'\\''`)}'`;
}

export function commandOf({ head, options, tail, sections }: Step): string {
  const probe = sections.length === 0 ? "" : `sh -c ${quote(probeScript(sections))}`;
  return [head, ...options, tail, probe].filter((part) => part !== "").join(" ");
}
