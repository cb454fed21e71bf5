/**
 * The record of dashboard sign-ins. It is part of the cluster row, so it applies to all managers
 * and survives restarts.
 */

export interface SignInRecord {
  /**
   * This number is part of the signing key. Incrementing it invalidates all sign-ins and unused
   * links.
   */
  readonly generation: number;
  readonly usedLinks: readonly ExpiringId[];
  readonly signedOut: readonly ExpiringId[];
}
/** An ID that is remembered until every token that contains it has expired. */
export interface ExpiringId {
  readonly id: string;
  readonly until: number;
}

export const noSignIns: SignInRecord = { generation: 0, usedLinks: [], signedOut: [] };
/**
 * @limit Dashboard: Sign-ins in 20 minutes. Status 503.
 *
 * The maximum number of entries in each list of the record.
 */
export const signInEntriesMax = 1_000;

export function withAllSignedOut({ generation }: SignInRecord): SignInRecord {
  return { ...noSignIns, generation: generation + 1 };
}

/**
 * Records a sign-out. Signing out must not fail, so all sign-ins are invalidated if the list is
 * full.
 */
export function withSignedOut(record: SignInRecord, entry: ExpiringId, now: number): SignInRecord {
  const others = record.signedOut.filter(({ id, until }) => until > now && id !== entry.id);
  if (others.length >= signInEntriesMax) return withAllSignedOut(record);
  return { ...record, signedOut: [...others, entry] };
}

/** Records the use of a link. Returns null if the list is full. */
export function withUsedLink(
  record: SignInRecord,
  entry: ExpiringId,
  now: number,
): SignInRecord | null {
  const others = record.usedLinks.filter(({ until }) => until > now);
  return others.length >= signInEntriesMax ? null : { ...record, usedLinks: [...others, entry] };
}
