/** Parses the arguments of `script/test`, whose help text describes them. */
import { parseArgs } from "node:util";
import { shareCount } from "./rotation.ts";
import type { Depth } from "./skips.ts";

/** A mistake of the caller, which is printed without a stack trace. */
export class UsageError extends Error {}

export interface Request {
  /** The tier, or null if `words` select the tests. */
  readonly tier: "quick" | "rest" | "all" | null;
  /** A kind and its folders or parts, or names. */
  readonly words: readonly string[];
  readonly depth: Depth;
  /** The share of the long tests to add, from 1. */
  readonly share: number | "commit" | null;
  readonly seed: number | null;
  /** Runs every `count`th file, beginning with the one of this number, which counts from 1. */
  readonly shard: { readonly number: number; readonly count: number };
  readonly isListing: boolean;
  readonly isRecording: boolean;
}

/** Seeds are below this number. */
export const seedLimit = 1_000_000_000;

export function parseSeed(text: string | undefined): number | null {
  if (text === undefined) return null;
  if (/^\d+$/.test(text) && Number(text) < seedLimit) return Number(text);
  throw new UsageError(`invalid seed "${text}": use a whole number below ${seedLimit}`);
}

function parseShard(text = "1/1"): Request["shard"] {
  const [, number = 0, count = 0] = /^(\d+)\/(\d+)$/.exec(text)?.map(Number) ?? [];
  if (number >= 1 && number <= count) return { number, count };
  throw new UsageError(`invalid shard "${text}": use a form such as 2/3`);
}

function parseShare(text: string | undefined): Request["share"] {
  if (text === undefined || text === "commit") return text ?? null;
  if (/^[1-9]\d*$/.test(text) && Number(text) <= shareCount) return Number(text);
  throw new UsageError(`invalid share "${text}": use a number from 1 to ${shareCount}, or commit`);
}

/** Runs `parse`, and turns the errors of `parseArgs` into advice. */
export function explainArguments<T>(command: string, parse: () => T): T {
  try {
    return parse();
  } catch (error) {
    const [problem] = (error as Error).message.split(". ");
    throw new UsageError(`${problem}: see ${command} --help`);
  }
}

export function parseRequest(args: readonly string[], seedVariable?: string): Request {
  const flag = { type: "boolean" } as const;
  const text = { type: "string" } as const;
  const options = {
    all: flag,
    rest: flag,
    long: flag,
    sample: flag,
    list: flag,
    record: flag,
    share: text,
    seed: text,
    shard: text,
  };
  const { values, positionals } = explainArguments("script/test", () =>
    parseArgs({ args: [...args], options, allowPositionals: true }),
  );
  const isAll = values.all === true || positionals[0] === "all";
  const words = positionals.slice(positionals[0] === "all" ? 1 : 0);
  if ([isAll, values.rest, words.length > 0].filter(Boolean).length > 1) {
    throw new UsageError("--all, --rest and names exclude each other: give one of them");
  }
  const depth = values.sample ? "sample" : values.long ? "long" : "short";
  const share = parseShare(values.share);
  if (share !== null && depth !== "short") {
    throw new UsageError("--share adds a part of what --long or --sample adds: give one of them");
  }
  const tier = values.rest
    ? "rest"
    : isAll || depth !== "short" || share !== null
      ? "all"
      : "quick";
  return {
    tier: words.length > 0 ? null : tier,
    words,
    depth,
    share,
    seed: parseSeed(values.seed ?? seedVariable),
    shard: parseShard(values.shard),
    isListing: values.list === true,
    isRecording: values.record === true,
  };
}
