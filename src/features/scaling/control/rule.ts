/** The rule of Kubernetes' Horizontal Pod Autoscaler, which turns a load into a replica count. */

/** A load that is this near to the target changes nothing. */
const tolerance = 0.1;
/** One step may add this many tasks, or double the count if that adds more. */
const addedTasksMax = 4;
/** Keeps a rounding error from adding a task. */
const epsilon = 1e-9;

export interface TaskLoads {
  /** The load of each running task that has a sample. There is at least one. */
  readonly measured: readonly number[];
  /** The number of running tasks without a sample. */
  readonly missing: number;
  /** The number of tasks that are not running and ready yet. */
  readonly starting: number;
  /** The load of a task that is fully busy. */
  readonly busy: number;
}

/**
 * Returns the count for a load that each task has of its own. An unknown load counts against the
 * change: as idle on the way up, and as busy on the way down.
 */
export function computeFromTasks(current: number, target: number, loads: TaskLoads): number {
  const { measured, missing, starting, busy } = loads;
  const sum = measured.reduce((total, load) => total + load, 0);
  const isUp = sum > target * measured.length;
  const tasks = measured.length + missing + (isUp ? starting : 0);
  const total = isUp ? sum : sum + missing * busy;
  const ratio = total / (target * tasks);
  if (isTolerated(ratio) || ratio > 1 !== isUp) return current;
  const wanted = countTasks(total, target);
  // During an update, there can be more or fewer tasks than the count.
  return isUp ? Math.max(wanted, current) : Math.min(wanted, current);
}

/** Returns the count for a load that is measured for the whole service. */
export function computeFromTotal(current: number, target: number, total: number): number {
  return isTolerated(total / (target * current)) ? current : countTasks(total, target);
}

export function limitGrowth(current: number, wanted: number): number {
  return Math.min(wanted, current + Math.max(current, addedTasksMax));
}

function countTasks(total: number, target: number): number {
  return Math.max(0, Math.ceil(total / target - epsilon));
}

function isTolerated(ratio: number): boolean {
  return Math.abs(ratio - 1) <= tolerance + epsilon;
}
