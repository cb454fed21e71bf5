/** Implements the filters of `docker images` and `docker image prune`. */

import type { Backend } from "../backend/backend.ts";
import type { InstantMs } from "../lib/clock.ts";
import { failure } from "../lib/errors.ts";
import { TimeSlices } from "../lib/time-slices.ts";
import { type Image, isBuildCache } from "../model/image.ts";
import { isValidPattern, matchingValues } from "../patterns/patterns.ts";
import type { ApiContext, CallerContext } from "./context.ts";
import { parseTimestamp } from "./convert/time.ts";
import { booleanFilter, type Filters, matchesLabels, parseFilters, pruneUntil } from "./filters.ts";

const listFilters = ["reference", "dangling", "label", "label!", "before", "since", "until"];
const pruneFilters = ["dangling", "label", "label!", "until"];

/**
 * Returns the images that match the `filters` parameter, newest first. Throws ShoalError for an
 * invalid filter value.
 */
export async function matchingImages(
  { backend, clock }: CallerContext,
  text: string,
  all: boolean,
): Promise<readonly Image[]> {
  const filters = parseFilters(text, listFilters);
  const dangling = booleanFilter(filters, "dangling");
  const [before, since] = await Promise.all([
    getCreationTimes(backend, filters, "before"),
    getCreationTimes(backend, filters, "since"),
  ]);
  const matchesAgeAndLabels = ageAndLabelFilter(filters, filters.get("until") ?? [], clock.now());
  const globs = filters.get("reference") ?? [];
  const [images, usage] = await Promise.all([backend.images.list(), backend.images.usage()]);
  const references = globs.length === 0 ? null : await matchingReferences(globs, images);
  const matching = images.flatMap((image) => {
    const created = image.createdAt ?? 0;
    const isUntagged = image.tags.length === 0;
    // Intermediate build images are hidden unless `all` is set.
    const isIntermediate =
      isUntagged && ((usage.get(image.id)?.children ?? 0) > 0 || isBuildCache(image));
    const matches =
      (dangling === null ? all || !isIntermediate : (isUntagged && !isIntermediate) === dangling) &&
      before.every((time) => created < time) &&
      since.every((time) => created > time) &&
      matchesAgeAndLabels(image);
    if (!matches) return [];
    if (references === null) return [image];
    // As in Docker, only the matching tags and digests are listed.
    const tags = image.tags.filter((tag) => references.has(tag));
    const digests = image.digests.filter((digest) => references.has(digest));
    return tags.length + digests.length === 0 ? [] : [{ ...image, tags, digests }];
  });
  return matching.sort((a, b) => (b.createdAt ?? 0) - (a.createdAt ?? 0));
}

/**
 * Parses the `filters` parameter of `docker image prune`, which selects the images that may be
 * removed.
 */
export function pruneOptions(
  { clock }: ApiContext,
  text: string,
): { readonly danglingOnly: boolean; readonly fits: (image: Image) => boolean } {
  const filters = parseFilters(text, pruneFilters);
  const fits = ageAndLabelFilter(filters, [pruneUntil(filters)], clock.now());
  return {
    danglingOnly: booleanFilter(filters, "dangling") ?? true,
    fits: (image) => !isBuildCache(image) && fits(image),
  };
}

function ageAndLabelFilter(
  filters: Filters,
  untilValues: readonly string[],
  now: InstantMs,
): (image: Image) => boolean {
  const limits = untilValues.flatMap((text) => parseTimestamp("until", text, now) ?? []);
  const until = Math.min(...limits.map((ns) => Number(ns / 1_000_000n)));
  return (image) => {
    const { labels } = image.config;
    const excludedLabels = filters.get("label!") ?? [];
    return (
      (image.createdAt ?? 0) < until &&
      matchesLabels(filters, "label", labels) &&
      !(excludedLabels.length > 0 && matchesLabels(filters, "label!", labels))
    );
  };
}

async function getCreationTimes(
  backend: Backend,
  filters: Filters,
  name: string,
): Promise<readonly number[]> {
  const images = await Promise.all(
    (filters.get(name) ?? []).map((reference) => backend.images.get(reference)),
  );
  return images.map((image) => image.createdAt ?? 0);
}

/**
 * Returns the image references that match one of the globs, with or without their tag or digest.
 */
async function matchingReferences(
  globs: readonly string[],
  images: readonly Image[],
): Promise<ReadonlySet<string>> {
  const references = images.flatMap(({ tags, digests }) => [...tags, ...digests]);
  const toRepository = (reference: string) => reference.replace(/(?::[^:/@]+)?(?:@.*)?$/, "");
  const patterns: string[] = [];
  const slices = new TimeSlices();
  for (const glob of globs) {
    if (slices.isExpired()) await slices.next();
    patterns.push(await globPattern(glob));
  }
  const names = [...references, ...references.map(toRepository)];
  const matched = await matchingValues("reference filter", patterns, names);
  return new Set(
    references.filter(
      (reference) => matched.has(reference) || matched.has(toRepository(reference)),
    ),
  );
}

/**
 * Converts a glob to a regular expression. As in Go's path.Match, `*` and `?` do not match a slash.
 */
async function globPattern(glob: string): Promise<string> {
  const source = glob
    .replace(/[.+${}()|\\]|(?<!\[)\^/g, "\\$&")
    .replaceAll("*", "[^/]*")
    .replaceAll("?", "[^/]");
  if (await isValidPattern("reference filter", `^${source}$`)) return `^${source}$`;
  throw failure("invalid", `invalid filter 'reference=${glob}': syntax error in pattern`);
}
