/** The Git commit of a revision. It is stored as the beginning of the revision's message. */

export interface CommitJson {
  /** The abbreviated hash. */
  readonly ID: string;
  readonly Subject: string;
}

/** Splits a message in the form of `git log --oneline`. Any other message has no commit. */
export function parseCommit(message: string): CommitJson | undefined {
  const [, ID, Subject = ""] = /^([0-9a-f]{7,40})(?: |$)(.*)/s.exec(message) ?? [];
  return ID === undefined ? undefined : { ID, Subject };
}
