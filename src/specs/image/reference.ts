/**
 * Parses and formats image references, `[domain/]path[:tag][@digest]`, as Docker does
 * (distribution/reference).
 */
import { failure } from "../../lib/errors.ts";

export interface Reference {
  /** The registry domain. Defaults to `docker.io`. */
  readonly domain: string;
  /** The repository path, such as `library/busybox` for `busybox`. */
  readonly path: string;
  readonly tag: string | null;
  /** `sha256:` followed by 64 hex digits. */
  readonly digest: string | null;
}

const defaultDomain = "docker.io";
const defaultTag = "latest";
/**
 * @limit Images and archives: Name of an image, in characters.
 *
 * Maximum length of a path without its domain, in characters (distribution/reference
 * RepositoryNameTotalLengthMax).
 */
const nameLengthMax = 255;

const pathPattern = /^[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*$/;
const domainPattern =
  /^(?:\[[a-fA-F0-9:]+\]|(?:[a-zA-Z0-9]|[a-zA-Z0-9][a-zA-Z0-9-]*[a-zA-Z0-9])(?:\.(?:[a-zA-Z0-9]|[a-zA-Z0-9][a-zA-Z0-9-]*[a-zA-Z0-9]))*)(?::[0-9]+)?$/;
const tagPattern = /^\w[\w.-]{0,127}$/;
const digestPattern = /^sha256:[0-9a-f]{64}$/;
const hexIdPattern = /^[0-9a-f]{64}$/;

/**
 * Parses a reference. Adds the default domain and `library/`, but no default tag. Throws
 * ShoalError("invalid") with Docker's wording.
 */
export function parseReference(text: string): Reference {
  if (hexIdPattern.test(text)) {
    throw invalid(`invalid repository name (${text}), cannot specify 64-byte hexadecimal strings`);
  }
  let rest = text;
  let digest: string | null = null;
  const digestIndex = rest.indexOf("@");
  if (digestIndex >= 0) {
    digest = rest.slice(digestIndex + 1);
    rest = rest.slice(0, digestIndex);
    if (!digestPattern.test(digest)) throw invalid("invalid reference format");
  }
  let tag: string | null = null;
  const colon = rest.lastIndexOf(":");
  if (colon > rest.lastIndexOf("/")) {
    tag = rest.slice(colon + 1);
    rest = rest.slice(0, colon);
    if (!tagPattern.test(tag)) throw invalid("invalid reference format");
  }
  const { domain, path } = splitDomain(rest);
  if (path.toLowerCase() !== path) {
    throw invalid(`invalid reference format: repository name (${path}) must be lowercase`);
  }
  if (!path.split("/").every((part) => pathPattern.test(part)) || !domainPattern.test(domain)) {
    throw invalid("invalid reference format");
  }
  if (path.length > nameLengthMax) {
    throw invalid(`repository name must not be more than ${nameLengthMax} characters`);
  }
  return { domain, path, tag, digest };
}

/** Returns true for a valid repository name without a registry, such as `team/app`. */
export function isRepositoryPath(path: string): boolean {
  return path.length <= nameLengthMax && path.split("/").every((part) => pathPattern.test(part));
}

export function isTag(text: string): boolean {
  return tagPattern.test(text);
}

/** Adds the tag `latest` to a reference that has neither a tag nor a digest. */
export function withDefaultTag(reference: Reference): Reference {
  return reference.tag === null && reference.digest === null
    ? { ...reference, tag: defaultTag }
    : reference;
}

/** Returns the short name that Docker prints, without `docker.io/`, `library/`, tag or digest. */
export function familiarName(reference: Reference): string {
  if (reference.domain !== defaultDomain) return `${reference.domain}/${reference.path}`;
  return reference.path.startsWith("library/")
    ? reference.path.slice("library/".length)
    : reference.path;
}

/** Returns the fully qualified name, such as `docker.io/library/busybox`. */
export function canonicalName({ domain, path }: Reference): string {
  return `${domain}/${path}`;
}

/** Returns the short form of a reference that Docker prints, including its tag and digest. */
export function familiarReference(reference: Reference): string {
  const tag = reference.tag === null ? "" : `:${reference.tag}`;
  const digest = reference.digest === null ? "" : `@${reference.digest}`;
  return `${familiarName(reference)}${tag}${digest}`;
}

/**
 * Returns the registry domain that a login address refers to. `docker login` identifies Docker Hub
 * by the URL of its v1 API.
 */
export function parseRegistryDomain(serverAddress: string): string {
  const host = serverAddress.replace(/^https?:\/\//, "").replace(/\/.*$/, "");
  const isHub = host === "" || host === defaultDomain || host.endsWith(`.${defaultDomain}`);
  return isHub ? defaultDomain : host;
}

function splitDomain(name: string): { readonly domain: string; readonly path: string } {
  const slash = name.indexOf("/");
  const first = slash < 0 ? "" : name.slice(0, slash);
  const isDomain =
    slash >= 0 && (/[.:]/.test(first) || first === "localhost" || first.toLowerCase() !== first);
  const rawDomain = isDomain ? first : defaultDomain;
  const domain = rawDomain === "index.docker.io" ? defaultDomain : rawDomain;
  const path = isDomain ? name.slice(slash + 1) : name;
  return {
    domain,
    path: domain === defaultDomain && !path.includes("/") ? `library/${path}` : path,
  };
}

function invalid(message: string): Error {
  return failure("invalid", message);
}

/** Returns true if two texts name the same image, such as `library/busybox` and `busybox:latest`. */
export function isSameReference(a: string, b: string): boolean {
  try {
    const [first, second] = [a, b].map((text) =>
      familiarReference(withDefaultTag(parseReference(text))),
    );
    return first === second;
  } catch {
    return a === b;
  }
}
