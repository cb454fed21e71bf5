/** The digests that identify a source. The client and the swarm compute them in the same way. */
import { createHash } from "node:crypto";
import { rulesVersion } from "../../specs/dockerfile/rules.ts";
import type { FileEntry, ImageDefinition } from "./model/messages.ts";

/** Computes the digest of a list of files from its batches. */
export class ListDigest {
  readonly #hash = createHash("sha256");

  add(entries: readonly FileEntry[]): this {
    for (const entry of entries) this.#hash.update(JSON.stringify(entry));
    return this;
  }

  finish(): string {
    return this.#hash.digest("hex");
  }
}

export function digestDefinition(definition: ImageDefinition): string {
  return digestText(JSON.stringify(definition, sortKeys));
}

/**
 * Returns the key under which the managers keep an image. No two stacks share one, nor do two
 * versions of the rules that give a Dockerfile its meaning.
 */
export function computeImageKey(
  stack: string,
  kind: ImageDefinition["kind"] | `${ImageDefinition["kind"]} result`,
  platform: string | null,
  digest: string,
  version: number = rulesVersion,
): string {
  const rules = kind === "build" && version > 1 ? [version] : [];
  return digestText(JSON.stringify([stack, kind, platform, digest, ...rules]));
}

/** Returns the key that records a stack's use of a base image. */
export function computeBaseKey(
  { stack, architecture }: { readonly stack: string; readonly architecture: string | null },
  tag: string,
): string {
  return digestText(JSON.stringify([stack, "base", architecture, tag]));
}

function digestText(text: string): string {
  return createHash("sha256").update(text).digest("hex");
}

function sortKeys(_key: string, value: unknown): unknown {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)));
}
