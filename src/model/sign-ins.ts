/** The record of dashboard sign-ins. It is part of the cluster row, so it holds on all managers and across restarts. */

export interface SignInRecord {
  /** Part of the signing key. Raising it ends every sign-in and every unused link. */
  readonly generation: number;
  readonly usedLinks: readonly Expiring[];
  readonly signedOut: readonly Expiring[];
}
/** An id that is remembered until nothing that carries it can be valid any more. */
export interface Expiring {
  readonly id: string;
  readonly until: number;
}

export const noSignIns: SignInRecord = { generation: 0, usedLinks: [], signedOut: [] };
/** Entries in each list of the record. */
export const signInEntriesMax = 1_000;

export function withAllSignedOut({ generation }: SignInRecord): SignInRecord {
  return { ...noSignIns, generation: generation + 1 };
}

/** Records a sign-out. It must not fail, so a full list ends all sign-ins instead. */
export function withSignedOut(record: SignInRecord, entry: Expiring, now: number): SignInRecord {
  const others = record.signedOut.filter(({ id, until }) => until > now && id !== entry.id);
  if (others.length >= signInEntriesMax) return withAllSignedOut(record);
  return { ...record, signedOut: [...others, entry] };
}

/** Records the use of a link. Returns null if the list is full. */
export function withUsedLink(
  record: SignInRecord,
  entry: Expiring,
  now: number,
): SignInRecord | null {
  const others = record.usedLinks.filter(({ until }) => until > now);
  return others.length >= signInEntriesMax ? null : { ...record, usedLinks: [...others, entry] };
}
