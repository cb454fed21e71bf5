/** Describes the end date of a stack for users. */

/** `time` is in RFC 3339 format, in UTC. */
export function formatExpiry(time: string): string {
  return `${time.slice(0, 16).replace("T", " ")} UTC`;
}

export function describeExpiry(time: string): string {
  return `expires at ${formatExpiry(time)}, and is then removed with its volumes; its schedules, scheduled backups, standby copies and alerts are off`;
}
