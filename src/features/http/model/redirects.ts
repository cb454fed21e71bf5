/** The grammar of the label `shoal.http.redirect`. */
import { featureLevels } from "../../../model/feature-level.ts";
import type { LabelParser } from "../../../model/label-parsers.ts";
import { isBelow, readHostName, readPath } from "./label-parsers.ts";
import {
  explained,
  findCharacter,
  parseEach,
  splitList,
  trimSpaces,
  Violation,
} from "./list-parser.ts";

export interface PathRedirect {
  /** Null stands for all host names of the service. */
  readonly host: string | null;
  /** The exact path. A prefix has no trailing slash. */
  readonly path: string;
  readonly isPrefix: boolean;
  /** A path or a URL. If it ends with `/*`, the rest of the request's path takes that place. It is empty for a refusal. */
  readonly target: string;
  readonly status: number;
}

export interface Redirects {
  /** The host names that redirect to the first route. */
  readonly hosts: readonly string[];
  readonly paths: readonly PathRedirect[];
}

/** @limit HTTP routes: Path redirects of a service. */
export const pathRedirectsMax = 100;
const statuses = [301, 302, 303, 307, 308];
/** One of these in place of the target refuses the requests. */
const refusals = [403, 404, 410];
/** Browsers keep a permanent redirect, so a rollback could not undo it. */
const defaultStatus = 307;
const arrow = "->";

export const redirects: LabelParser<Redirects> = {
  ...explained(
    "host names or PATH -> TARGET, separated by commas on one line, such as www.example.com, /old/* -> /new/*",
    (text) => {
      const entries = splitList(text);
      const hosts = parseEach(
        entries.filter((entry) => !entry.includes(arrow)),
        readHost,
      );
      if (hosts instanceof Violation) return hosts;
      const withArrow = entries.filter((entry) => entry.includes(arrow));
      const paths = parseEach(withArrow, readPathRedirect, pathRedirectsMax);
      return paths instanceof Violation ? paths : { hosts, paths };
    },
  ),
  valueLevel: (text) => (text.includes(arrow) ? featureLevels.frontDoor : undefined),
};

/** Returns the redirect that applies to a path, which is the most specific one. */
export function findRedirect(
  list: readonly PathRedirect[],
  host: string,
  path: string,
): PathRedirect | undefined {
  return sortRedirects(list).find(
    (item) =>
      (item.host ?? host) === host &&
      (item.isPrefix ? isBelow(path, item.path) : path === item.path),
  );
}

/** Returns the redirects in the order in which the proxy tries them. */
export function sortRedirects(list: readonly PathRedirect[]): readonly PathRedirect[] {
  return list.toSorted(
    (a, b) =>
      Number(a.isPrefix) - Number(b.isPrefix) ||
      b.path.length - a.path.length ||
      Number(a.host === null) - Number(b.host === null),
  );
}

export function formatSource({ host, path, isPrefix }: PathRedirect): string {
  return `${host ?? ""}${path}${isPrefix ? "/*" : ""}`;
}

function readHost(text: string): string | Violation {
  return text.includes("/")
    ? new Violation(`a path needs ${arrow} and a target`)
    : readHostName(text);
}

function readPathRedirect(text: string): PathRedirect | Violation {
  const [left = "", right = "", extra] = text.split(arrow);
  const [source = "", surplus] = left.split(" ").filter(Boolean);
  const [target = "", code = String(defaultStatus), last] = right.split(" ").filter(Boolean);
  if (extra !== undefined || surplus !== undefined || last !== undefined) {
    return new Violation("there must be one path, one target and at most one status");
  }
  const at = source.indexOf("/");
  if (at < 0) return new Violation("the path is missing; HOST/* stands for all paths of a name");
  const host = at === 0 ? null : readHostName(source.slice(0, at));
  if (host instanceof Violation) return host;
  const isPrefix = source.endsWith("/*");
  const written = source.slice(at, isPrefix ? -2 : undefined);
  if (written.includes("*")) return new Violation("an asterisk must follow the last slash");
  const path = readPath(written);
  if (path instanceof Violation) return path;
  const from = { host, path: isPrefix ? path : written, isPrefix };
  const refusal = refusals.find((item) => String(item) === trimSpaces(right));
  if (refusal !== undefined) return { ...from, target: "", status: refusal };
  const status = statuses.find((item) => String(item) === code);
  if (status === undefined)
    return new Violation(`the status must be one of ${statuses.join(", ")}`);
  const redirect = { ...from, target, status };
  return findTargetViolation(redirect) ?? redirect;
}

function findTargetViolation({ target, isPrefix }: PathRedirect): Violation | null {
  if (!/^(\/(?!\/)|https?:\/\/[A-Za-z0-9])/.test(target)) {
    return new Violation(
      `the target must be a path, a URL with http:// or https://, or one of ${refusals.join(", ")}`,
    );
  }
  if (target.replace(isPrefix ? /^([^?#]*)\/\*$/ : /^()/, "$1").includes("*")) {
    return new Violation(
      "the target can end with /* only if the path does, and have no other asterisk",
    );
  }
  return findCharacter("the target", target, /[^\w.~:/?#[\]@!$&'()*+;=%-]/u);
}
