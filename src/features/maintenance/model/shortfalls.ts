/** Decides whether the services are as healthy after the maintenance of a node as they were before. */

/** The number of missing tasks by service ID, for the services that lack any. */
export type Shortfalls = Readonly<Record<string, number>>;

/** The task counts of a service that is not a job, as `docker service ls` shows them. */
export interface ServiceCount {
  readonly id: string;
  readonly name: string;
  readonly running: number;
  readonly desired: number;
}

export function measureShortfalls(services: readonly ServiceCount[]): Shortfalls {
  return Object.fromEntries(
    services.flatMap(({ id, running, desired }) =>
      running < desired ? [[id, desired - running]] : [],
    ),
  );
}

/** Describes a service that lacks more tasks than before, or returns null if there is none. */
export function findRegression(
  before: Shortfalls,
  services: readonly ServiceCount[],
): string | null {
  const worse = services.find(({ id, running, desired }) => desired - running > (before[id] ?? 0));
  if (worse === undefined) return null;
  return `service ${worse.name} runs ${worse.running} of ${worse.desired} tasks`;
}
