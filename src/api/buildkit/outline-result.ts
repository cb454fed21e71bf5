/**
 * Formats the results of `docker build --call=outline` and `--call=targets`, which clients print.
 * See BuildKit's frontend/subrequests.
 */
import type { DescribedDockerfile } from "../../backend/builds.ts";

/** The format version of both results. */
const version = "1.0.0";

type ResultFiles = Readonly<Record<string, Uint8Array>>;

export function targetsResult({ text, targets }: DescribedDockerfile): ResultFiles {
  const rows = targets.map(({ name, isDefault, description }) => {
    const defaultLabel = name === "" ? "(default)" : `${name} (default)`;
    return [isDefault ? defaultLabel : name, description];
  });
  const list = targets.map(({ name, isDefault, description, base, platform, ...lines }) => ({
    ...(name && { name }),
    ...(isDefault && { default: true }),
    ...(description && { description }),
    ...(base && { base }),
    ...(platform && { platform }),
    location: toLocation(lines),
  }));
  const value = { targets: list, sources: [encodeSource(text)] };
  return toResultFiles(value, formatTable([["TARGET", "DESCRIPTION"], ...rows]));
}

export function outlineResult({ text, outline }: DescribedDockerfile): ResultFiles {
  const { name, description, args, secrets, agents } = outline;
  const toMountEntries = (mounts: typeof secrets) =>
    mounts.map(({ name, isRequired, ...lines }) => ({
      name,
      ...(isRequired && { required: true }),
      location: toLocation(lines),
    }));
  const value = {
    ...(name && { name }),
    ...(description && { description }),
    args: args.map(({ name, value, description, ...lines }) => ({
      name,
      ...(description && { description }),
      ...(value && { value }),
      location: toLocation(lines),
    })),
    secrets: toMountEntries(secrets),
    ssh: toMountEntries(agents),
    sources: [encodeSource(text)],
  };
  const toRows = (mounts: typeof secrets) =>
    mounts.map(({ name, isRequired }) => [name, isRequired ? "true" : ""]);
  const tables = [
    (name || description) && [
      ["TARGET:", name || "(default)"],
      ...(description ? [["DESCRIPTION:", description]] : []),
    ],
    args.length > 0 && [
      ["BUILD ARG", "VALUE", "DESCRIPTION"],
      ...args.map(({ name, value, description }) => [name, value ?? "", description]),
    ],
    secrets.length > 0 && [["SECRET", "REQUIRED"], ...toRows(secrets)],
    agents.length > 0 && [["SSH", "REQUIRED"], ...toRows(agents)],
  ];
  return toResultFiles(
    value,
    tables.map((rows) => (rows ? `${formatTable(rows)}\n` : "")).join(""),
  );
}

function toResultFiles(value: object, text: string): ResultFiles {
  return {
    "result.json": Buffer.from(JSON.stringify(value, null, 2)),
    "result.txt": Buffer.from(text),
    version: Buffer.from(version),
  };
}

function toLocation({ first, last }: { readonly first: number; readonly last: number }) {
  return { ranges: [{ start: { line: first }, end: { line: last } }] };
}

function encodeSource(text: string): string {
  return Buffer.from(text).toString("base64");
}

function formatTable(rows: readonly (readonly string[])[]): string {
  const widths = (rows[0] ?? []).map((_, column) =>
    Math.max(...rows.map((row) => (row[column] ?? "").length)),
  );
  const formatRow = (row: readonly string[]) =>
    row.map((cell, column) => cell.padEnd(widths[column] ?? 0)).join("   ");
  return rows.map((row) => `${formatRow(row).trimEnd()}\n`).join("");
}
