/** The first start of a project's task on a new volume, which a database initializes only once. */

/**
 * @limit Stacks and revisions: Time after its start in which the failure of a project's task on a new volume counts as a failed initialization, in milliseconds.
 *
 * It counts later too while the task has never been healthy.
 */
export const initializationMsMax = 60_000;

/** The number of volumes that a task's status names. */
export const newVolumesMax = 4;

/** `services` are those that mount the volumes now. */
export function adviseOnFirstStart(
  volumes: readonly string[],
  services: readonly string[],
): string {
  const subject = `${volumes.length === 1 ? "volume" : "volumes"} ${volumes.join(", ")}`;
  const commands = [
    ...(services.length === 0 ? [] : [`shoal service rm ${services.join(" ")}`]),
    `shoal volume rm --force ${volumes.join(" ")}`,
  ];
  const steps = commands.map((command) => `"${command}"`).join(" and ");
  return `the new ${subject} may be half initialized, and a later start may skip the rest; to delete that data and begin again, run ${steps}, and deploy again`;
}
