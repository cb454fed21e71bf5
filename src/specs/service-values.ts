/** Normalizes the values of a service spec as the Docker CLI does, for flags and stack files. */

/** Omits fields with zero or empty values, like Go's omitempty. */
export function omitEmpty<T extends object>(value: T): Partial<T> {
  const kept = Object.entries(value).filter(([, field]) => {
    if (Array.isArray(field)) return field.length > 0;
    if (typeof field === "object" && field !== null) return Object.keys(field).length > 0;
    return field !== undefined && field !== null && field !== 0 && field !== "" && field !== false;
  });
  return Object.fromEntries(kept) as Partial<T>;
}

/**
 * Normalizes capability names (`net_admin` becomes `CAP_NET_ADMIN`), sorts them and removes
 * duplicates.
 */
export function normalizeCapabilities(names: readonly string[]): string[] {
  const normalized = names.map((name) => {
    const upper = name.trim().toUpperCase();
    return /^(ALL$|RESET$|CAP_)/.test(upper) ? upper : `CAP_${upper}`;
  });
  return [...new Set(normalized)].sort();
}

/**
 * Normalizes an image reference like the Docker CLI. It adds the default tag `latest` and removes
 * the Docker Hub prefix. An image ID is unchanged.
 */
export function normalizeImageReference(image: string): string {
  if (/^(sha256:)?[0-9a-f]{64}$/.test(image)) return image;
  const shortName = image.replace(/^docker\.io\/(library\/)?/, "");
  const isTagged =
    shortName.includes("@") || shortName.slice(shortName.lastIndexOf("/") + 1).includes(":");
  return isTagged || shortName === "" ? shortName : `${shortName}:latest`;
}
