/** Parses RFC 3339 timestamps with nanosecond precision, which a Date cannot represent. */

const pattern = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[+-]\d\d:\d\d)$/;

/** Returns the timestamp as nanoseconds since the Unix epoch, or null if it is not valid. */
export function parseTimestampNs(text: string): bigint | null {
  const match = pattern.exec(text);
  if (match === null) return null;
  const ms = Date.parse(`${match[1]}${match[3]}`);
  if (Number.isNaN(ms)) return null;
  return BigInt(ms) * 1_000_000n + BigInt((match[2] ?? "").padEnd(9, "0"));
}
