/** The flags that select a range of the metrics history. */
import type { CommandSpec } from "../../../cli/command.ts";

export const rangeFlags: NonNullable<CommandSpec["flags"]> = [
  {
    name: "since",
    kind: "string",
    help: 'Show the history since a timestamp (e.g. "2026-01-31T22:00") or relative time (e.g. "12h"); the default is an hour before --until',
  },
  {
    name: "until",
    kind: "string",
    help: "Show the history until a timestamp or relative time; the default is now",
  },
];

export function hasRange(flags: { text(name: string): string | null }): boolean {
  return rangeFlags.some(({ name }) => flags.text(name) !== null);
}
