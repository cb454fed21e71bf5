/** The answers to `docker build --call=outline` and `--call=targets`, which clients print (BuildKit frontend/subrequests). */
import type { DescribedDockerfile } from "../../backend/builds.ts";

/** Of the form of both answers. */
const version = "1.0.0";

type Answer = Readonly<Record<string, Uint8Array>>;

export function targetsResult({ text, targets }: DescribedDockerfile): Answer {
  const rows = targets.map(({ name, isDefault, description }) => {
    const mark = name === "" ? "(default)" : `${name} (default)`;
    return [isDefault ? mark : name, description];
  });
  const list = targets.map(({ name, isDefault, description, base, platform, ...lines }) => ({
    ...(name && { name }),
    ...(isDefault && { default: true }),
    ...(description && { description }),
    ...(base && { base }),
    ...(platform && { platform }),
    location: locationOf(lines),
  }));
  const value = { targets: list, sources: [sourceOf(text)] };
  return resultOf(value, table([["TARGET", "DESCRIPTION"], ...rows]));
}

export function outlineResult({ text, outline }: DescribedDockerfile): Answer {
  const { name, description, args, secrets, agents } = outline;
  const lent = (found: typeof secrets) =>
    found.map(({ name, isRequired, ...lines }) => ({
      name,
      ...(isRequired && { required: true }),
      location: locationOf(lines),
    }));
  const value = {
    ...(name && { name }),
    ...(description && { description }),
    args: args.map(({ name, value, description, ...lines }) => ({
      name,
      ...(description && { description }),
      ...(value && { value }),
      location: locationOf(lines),
    })),
    secrets: lent(secrets),
    ssh: lent(agents),
    sources: [sourceOf(text)],
  };
  const rowsOf = (found: typeof secrets) =>
    found.map(({ name, isRequired }) => [name, isRequired ? "true" : ""]);
  const tables = [
    (name || description) && [
      ["TARGET:", name || "(default)"],
      ...(description ? [["DESCRIPTION:", description]] : []),
    ],
    args.length > 0 && [
      ["BUILD ARG", "VALUE", "DESCRIPTION"],
      ...args.map(({ name, value, description }) => [name, value ?? "", description]),
    ],
    secrets.length > 0 && [["SECRET", "REQUIRED"], ...rowsOf(secrets)],
    agents.length > 0 && [["SSH", "REQUIRED"], ...rowsOf(agents)],
  ];
  return resultOf(value, tables.map((rows) => (rows ? `${table(rows)}\n` : "")).join(""));
}

function resultOf(value: object, text: string): Answer {
  return {
    "result.json": Buffer.from(JSON.stringify(value, null, 2)),
    "result.txt": Buffer.from(text),
    version: Buffer.from(version),
  };
}

function locationOf({ first, last }: { readonly first: number; readonly last: number }) {
  return { ranges: [{ start: { line: first }, end: { line: last } }] };
}

function sourceOf(text: string): string {
  return Buffer.from(text).toString("base64");
}

function table(rows: readonly (readonly string[])[]): string {
  const widths = (rows[0] ?? []).map((_, at) =>
    Math.max(...rows.map((row) => (row[at] ?? "").length)),
  );
  const lineOf = (row: readonly string[]) =>
    row.map((cell, at) => cell.padEnd(widths[at] ?? 0)).join("   ");
  return rows.map((row) => `${lineOf(row).trimEnd()}\n`).join("");
}
