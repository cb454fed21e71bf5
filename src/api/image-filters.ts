/** The filters of `docker images` and `docker image prune`. */

import type { Backend } from "../backend/backend.ts";
import type { InstantMs } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";
import { TimeSlices } from "../lib/time-slices.ts";
import { type Image, isBuildCache } from "../model/image.ts";
import { isPattern, matchingValues } from "../patterns/patterns.ts";
import type { ApiContext } from "./context.ts";
import { parseTimestamp } from "./convert/time.ts";
import { booleanFilter, type Filters, matchesLabels, parseFilters, pruneUntil } from "./filters.ts";

const listFilters = ["reference", "dangling", "label", "label!", "before", "since", "until"];
const pruneFilters = ["dangling", "label", "label!", "until"];

/** The images that `docker images` shows for this `filters` parameter, newest first. Throws ShoalError for a value that no image can have. */
export async function matchingImages(
  { backend, clock }: ApiContext,
  text: string,
  all: boolean,
): Promise<readonly Image[]> {
  const filters = parseFilters(text, listFilters);
  const dangling = booleanFilter(filters, "dangling");
  const [before, since] = await Promise.all([
    createdAt(backend, filters, "before"),
    createdAt(backend, filters, "since"),
  ]);
  const olderAndLabelled = ageAndLabels(filters, filters.get("until") ?? [], clock.now());
  const globs = filters.get("reference") ?? [];
  const [images, usage] = await Promise.all([backend.images.list(), backend.images.usage()]);
  const references = globs.length === 0 ? null : await matchingReferences(globs, images);
  const matching = images.flatMap((image) => {
    const created = image.createdAt ?? 0;
    const unnamed = image.tags.length === 0;
    // A step of another image, which is no image of its own to a user.
    const step = unnamed && ((usage.get(image.id)?.children ?? 0) > 0 || isBuildCache(image));
    const fits =
      (dangling === null ? all || !step : (unnamed && !step) === dangling) &&
      before.every((time) => created < time) &&
      since.every((time) => created > time) &&
      olderAndLabelled(image);
    if (!fits) return [];
    if (references === null) return [image];
    // Only the names that match are shown, as in docker.
    const tags = image.tags.filter((tag) => references.has(tag));
    const digests = image.digests.filter((digest) => references.has(digest));
    return tags.length + digests.length === 0 ? [] : [{ ...image, tags, digests }];
  });
  return matching.sort((a, b) => (b.createdAt ?? 0) - (a.createdAt ?? 0));
}

/** The options of `docker image prune` in its `filters` parameter: which images it may remove. */
export function pruneOptions(
  { clock }: ApiContext,
  text: string,
): { readonly danglingOnly: boolean; readonly fits: (image: Image) => boolean } {
  const filters = parseFilters(text, pruneFilters);
  const fits = ageAndLabels(filters, [pruneUntil(filters)], clock.now());
  return {
    danglingOnly: booleanFilter(filters, "dangling") ?? true,
    fits: (image) => !isBuildCache(image) && fits(image),
  };
}

function ageAndLabels(
  filters: Filters,
  untils: readonly string[],
  now: InstantMs,
): (image: Image) => boolean {
  const limits = untils.flatMap((text) => parseTimestamp("until", text, now) ?? []);
  const until = Math.min(...limits.map((ns) => Number(ns / 1_000_000n)));
  return (image) => {
    const { labels } = image.config;
    const unwanted = filters.get("label!") ?? [];
    return (
      (image.createdAt ?? 0) < until &&
      matchesLabels(filters, "label", labels) &&
      !(unwanted.length > 0 && matchesLabels(filters, "label!", labels))
    );
  };
}

async function createdAt(
  backend: Backend,
  filters: Filters,
  name: string,
): Promise<readonly number[]> {
  const images = await Promise.all((filters.get(name) ?? []).map((one) => backend.images.get(one)));
  return images.map((image) => image.createdAt ?? 0);
}

/** Returns the references that one of the globs matches, with or without their tag or digest. */
async function matchingReferences(
  globs: readonly string[],
  images: readonly Image[],
): Promise<ReadonlySet<string>> {
  const references = images.flatMap(({ tags, digests }) => [...tags, ...digests]);
  const repositoryOf = (reference: string) => reference.replace(/(?::[^:/@]+)?(?:@.*)?$/, "");
  const patterns: string[] = [];
  const slices = new TimeSlices();
  for (const glob of globs) {
    if (slices.isOver()) await slices.next();
    patterns.push(await globPattern(glob));
  }
  const names = [...references, ...references.map(repositoryOf)];
  const matched = await matchingValues("reference filter", patterns, names);
  return new Set(references.filter((one) => matched.has(one) || matched.has(repositoryOf(one))));
}

/** Translates Go's path.Match syntax, in which `*` and `?` do not match a slash. */
async function globPattern(glob: string): Promise<string> {
  const source = glob
    .replace(/[.+${}()|\\]|(?<!\[)\^/g, "\\$&")
    .replaceAll("*", "[^/]*")
    .replaceAll("?", "[^/]");
  if (await isPattern("reference filter", `^${source}$`)) return `^${source}$`;
  throw failure("invalid", `invalid filter 'reference=${glob}': syntax error in pattern`);
}
