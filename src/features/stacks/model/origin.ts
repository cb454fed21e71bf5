/** Where the definition of a stack comes from. */

/** @limit Stacks and revisions: Compose files and Git remotes that a revision records, in characters. */
export const originLengthMax = 16_384;

/** It is the same in every clone of a repository. */
export interface Origin {
  /** The Compose files in their order, relative to the project's folder. */
  readonly files: readonly string[];
  /** Absent if it is unknown, as for a stack file or without Git. */
  readonly repository?: Repository;
  /** The names of the variables that a project uses without a default, by whether they have a value. */
  readonly variables?: { readonly set: readonly string[]; readonly unset: readonly string[] };
}

export interface Repository {
  /** The results of `normalizeRemote`. It is empty outside a repository. */
  readonly remotes: readonly string[];
  /** The project's folder inside the repository, such as `docker/`. It is null outside a repository. */
  readonly folder: string | null;
}

/** Data in a mounted folder of the client, which is not sent to the volume that stands for the folder. */
export interface LocalData {
  readonly volume: string;
  /** The mounted path, such as `./pgdata`. */
  readonly path: string;
}

/** The field `Origin` of a request. */
export interface OriginJson {
  readonly Files: readonly string[];
  readonly Repository?: { readonly Remotes: readonly string[]; readonly Folder: string | null };
  readonly Variables?: { readonly Set: readonly string[]; readonly Unset: readonly string[] };
  readonly LocalData: readonly { readonly Volume: string; readonly Path: string }[];
}

/**
 * Returns `HOST/PATH`, which is the same for the SSH and HTTPS addresses of a repository and has no
 * credentials. A local repository keeps its path.
 */
export function normalizeRemote(url: string): string {
  const trim = (path: string) => path.replace(/\/+$/, "").replace(/\/?\.git$/, "");
  if (/^(file:\/\/|\/|\.|[a-z]:[\\/])/i.test(url)) return trim(url.replace(/^file:\/\//, ""));
  const scheme = /^(\w+::)?[a-z][\w+.-]*:\/\//i.exec(url)?.[0] ?? "";
  // A password can contain any character, so everything up to the last @ is dropped.
  const address = url.slice(Math.max(scheme.length, url.lastIndexOf("@") + 1));
  const pattern = scheme === "" ? /^(\[.*?\]|[^:/]*)[:/]?(.*)/s : /^(\[.*?\]|[^:/]*)[^/]*(.*)/s;
  const [, host = "", rest = ""] = pattern.exec(address.toLowerCase()) ?? [];
  // Azure DevOps and Bitbucket add a segment for one of the protocols.
  const path = trim(rest.replace(/[?#].*/s, ""))
    .replace(/^\/*((v3|scm)\/)?/, "")
    .replace("/_git/", "/");
  return `${host.replace(/^(alt)?ssh\./, "")}/${path}`;
}
