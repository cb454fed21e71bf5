/** Parses the password files of `shoal.http.auth`. */

export interface PasswordEntry {
  readonly user: string;
  readonly hash: string;
}

/** @limit HTTP routes: Users in a password file. */
export const passwordsMax = 200;
/**
 * @limit HTTP routes: Cost of a bcrypt hash.
 *
 * The proxy computes a hash on a thread that also serves other requests, so the cost has a limit.
 */
export const bcryptCostMax = 12;
/**
 * @limit HTTP routes: Time to load all password files of the swarm, in milliseconds. It is estimated
 * from the hashes, and is enough for 54 users with a bcrypt cost of 12, 216 with 10, or 6,900 with
 * the default of `htpasswd -B`. A secret counts once, however many services name it.
 */
export const passwordLoadMsMax = 20_000;
/** The CPU time of a bcrypt hash with the cost 12, and of one round of a SHA-2 hash, on a slow server. */
const hashingMs = { bcrypt: 370, shaRound: 0.001 };
/** @limit HTTP routes: Rounds of a SHA-2 hash. */
export const shaRoundsMax = 99_999;
const shaRoundsDefault = 5_000;

const userPattern = /^\w[\w.@+-]{0,63}$/;
const bcryptPattern = /^\$2[aby]\$(\d\d)\$[./A-Za-z0-9]{53}$/;
const shaCryptPattern = /^\$[56]\$(rounds=\d{4,5}\$)?[./A-Za-z0-9]{1,16}\$[./A-Za-z0-9]{43,86}$/;

/** Returns the entries, or the reason why the file is invalid. The reason quotes none of its text. */
export function parsePasswords(text: string): readonly PasswordEntry[] | string {
  const entries = new Map<string, PasswordEntry>();
  for (const [index, line] of text.split("\n").entries()) {
    // This also removes a carriage return and a byte order mark.
    const content = line.trim();
    if (content === "" || content.startsWith("#")) continue;
    const [user = "", hash = ""] = content.split(":", 2);
    const problem = entries.has(user) ? "repeats a user" : findProblem(user, hash);
    if (problem !== null) return `line ${index + 1} ${problem}`;
    entries.set(user, { user, hash });
    if (entries.size > passwordsMax) return `it has more than ${passwordsMax} users`;
  }
  return entries.size === 0 ? "it has no user" : [...entries.values()];
}

/** Returns the time that the proxy needs for these entries whenever it loads its configuration. */
export function estimateLoadMs(entries: readonly PasswordEntry[]): number {
  return entries.reduce((sum, { hash }) => {
    const cost = bcryptPattern.exec(hash)?.[1];
    if (cost !== undefined) return sum + hashingMs.bcrypt * 2 ** (Number(cost) - 12);
    return (
      sum + hashingMs.shaRound * Number(/\$rounds=(\d+)\$/.exec(hash)?.[1] ?? shaRoundsDefault)
    );
  }, 0);
}

function findProblem(user: string, hash: string): string | null {
  const advice = "create each line with `htpasswd -nB USER`";
  if (user === "" || hash === "") return `is not of the form USER:HASH; ${advice}`;
  if (!userPattern.test(user)) {
    return "has an invalid user name; use up to 64 ASCII letters, digits and _.@+-, beginning with a letter or a digit";
  }
  if (shaCryptPattern.test(hash)) return null;
  if (/^\$[56]\$rounds=\d{6}/.test(hash)) {
    return `has a SHA-2 hash with more than ${shaRoundsMax} rounds; ${advice}`;
  }
  const cost = Number(bcryptPattern.exec(hash)?.[1]);
  if (!(cost >= 4)) return `has no bcrypt or SHA-2 hash; ${advice}`;
  return cost > bcryptCostMax ? `has a bcrypt cost above ${bcryptCostMax}; ${advice}` : null;
}
