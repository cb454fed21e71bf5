/** Formats progress messages for Docker clients. See pkg/jsonmessage in moby. */
import type { PullProgress } from "../../model/registry.ts";

/** The width of the progress bar, in characters. */
const barWidth = 50;

/** Returns one JSON line of the progress stream, including the newline. */
export function writeProgress({ id, status, current, total }: PullProgress): string {
  const detail =
    current === null ? {} : { current, ...(total === null || total === 0 ? {} : { total }) };
  const line = {
    status,
    ...(id === "" ? {} : { progressDetail: detail }),
    ...(current === null ? {} : { progress: renderBar(current, total ?? 0) }),
    ...(id === "" ? {} : { id }),
  };
  return `${JSON.stringify(line)}\n`;
}

/** Renders a bar such as `[====>    ]  1.2MB/3.4MB` for clients that print the message verbatim. */
function renderBar(current: number, total: number): string {
  const currentText = humanSize(current).padStart(8);
  if (total <= 0) return currentText;
  const filledWidth = Math.min(Math.floor((current / total) * 100), 100) / 2;
  const filledCells = Math.floor(filledWidth);
  const padding = " ".repeat(Math.max(barWidth - filledCells, 0));
  const bar = `[${"=".repeat(filledCells)}>${padding}]`;
  return current > total ? currentText : `${bar} ${currentText}/${humanSize(total)}`;
}

/**
 * Formats a size with four significant digits and a decimal unit, like HumanSize in
 * docker/go-units.
 */
export function humanSize(bytes: number): string {
  const units = ["B", "kB", "MB", "GB", "TB", "PB"];
  let size = bytes;
  let unit = 0;
  while (size >= 1000 && unit < units.length - 1) {
    size /= 1000;
    unit++;
  }
  return `${Number(size.toPrecision(4))}${units[unit]}`;
}
