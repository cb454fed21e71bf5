/**
 * Resolves `user[:group]` to numeric IDs with the image's /etc/passwd and /etc/group (moby, runc
 * libcontainer/user).
 */
import { failure, ShoalError } from "../../lib/errors.ts";

export interface ContainerUser {
  readonly uid: number;
  readonly gid: number;
  readonly additionalGids: readonly number[];
  /** The home directory, used for HOME. */
  readonly home: string;
}
/** The contents of /etc/passwd and /etc/group. Each is null if the image does not have the file. */
export interface UserFiles {
  readonly passwd: string | null;
  readonly group: string | null;
}

/** The largest accepted user or group ID, the same as in Docker. */
const idMax = 2 ** 31 - 1;

/**
 * Resolves the user in `text` (root if empty) and the supplementary `groups`. Throws "invalid" with
 * Docker's wording.
 */
export function findUser(text: string, groups: readonly string[], files: UserFiles): ContainerUser {
  const colon = text.indexOf(":");
  const userText = colon < 0 ? text : text.slice(0, colon);
  const groupText = colon < 0 ? "" : text.slice(colon + 1);
  const users = parseRows(files.passwd);
  const groupRows = parseRows(files.group);

  const uid = userText === "" ? 0 : parseId(userText);
  const row = users.find((fields) =>
    uid === null ? fields[0] === userText : fields[0] === userText || fields[2] === String(uid),
  );
  if (row === undefined && uid === null) {
    throw new UnknownAccountError(
      `unable to find user ${userText}: no matching entries in passwd file`,
    );
  }
  const name = row?.[0] ?? null;
  const gid =
    groupText === "" ? (parseId(row?.[3] ?? "") ?? 0) : resolveGroupId(groupText, groupRows);
  // As in Docker, group memberships apply only if no group was specified.
  const memberships =
    name === null || groupText !== ""
      ? []
      : groupRows
          .filter((fields) => (fields[3] ?? "").split(",").includes(name))
          .flatMap((fields) => parseId(fields[2] ?? "") ?? []);
  const added = groups.map((group) => resolveGroupId(group, groupRows));
  return {
    uid: parseId(row?.[2] ?? "") ?? uid ?? 0,
    gid,
    // Include the primary group, because a process could otherwise drop it to bypass group
    // restrictions (CVE-2022-36109).
    additionalGids: [...new Set([gid, ...memberships, ...added])],
    home: row?.[5] || "/",
  };
}

function resolveGroupId(text: string, groups: readonly (readonly string[])[]): number {
  const row = groups.find((fields) => fields[0] === text);
  const id = parseId(row?.[2] ?? "") ?? parseId(text);
  if (id === null) {
    throw new UnknownAccountError(
      `unable to find group ${text}: no matching entries in group file`,
    );
  }
  return id;
}

/** Parses a decimal ID. Returns null if the text is not a number, and throws if it is too large. */
function parseId(text: string): number | null {
  if (!/^\d+$/.test(text)) return null;
  const id = Number(text);
  if (id > idMax) {
    throw failure("invalid", `uids and gids must be in range 0-${idMax}: ${text}`);
  }
  return id;
}

function parseRows(text: string | null): readonly (readonly string[])[] {
  return (text ?? "")
    .split("\n")
    .map((line) => line.trim())
    .filter((line) => line !== "" && !line.startsWith("#"))
    .map((line) => line.split(":"));
}

/** The image's files have no user or group of that name. */
export class UnknownAccountError extends ShoalError {
  constructor(message: string) {
    super("invalid", message);
  }
}
