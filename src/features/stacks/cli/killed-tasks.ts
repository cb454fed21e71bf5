/** Explains a deployment that had to wait for tasks that ignored their stop signal. */
import { type Cli, reportWarning } from "../../../cli/cli.ts";
import { filterQuery } from "../../../cli/client.ts";
import type { ServiceJson, TaskJson } from "../../../specs/engine-types.ts";
import { stackLabel } from "../files/stack.ts";

/** The exit code of a process that has received SIGKILL. */
const killedExitCode = 137;

/** `since` is the manager's time before the deployment's first write. It never rejects. */
export async function warnAboutKilledTasks(cli: Cli, stack: string, since: string): Promise<void> {
  const label = { [`${stackLabel}=${stack}`]: true as const };
  const list = <T>(path: string, filters: Record<string, Record<string, true>>) =>
    cli
      .engine()
      .json<T[]>("GET", path, { query: { filters: filterQuery({ label, ...filters }) } })
      .catch(() => []);
  const tasks = await list<TaskJson>("/tasks", { "desired-state": { shutdown: true } });
  if (!tasks.some((task) => wasKilled(task, since))) return;
  const services = await list<ServiceJson>("/services", {});
  for (const line of describeKilledTasks(services, tasks, since))
    reportWarning(cli, "task-killed", line, "");
}

export function describeKilledTasks(
  services: readonly ServiceJson[],
  tasks: readonly TaskJson[],
  since: string,
): string[] {
  const killed = tasks.filter((task) => wasKilled(task, since));
  return services.flatMap(({ ID, Spec: { Name, UpdateConfig, TaskTemplate } }) => {
    const task = killed.find(({ ServiceID }) => ServiceID === ID);
    if (task === undefined || UpdateConfig?.Order === "start-first") return [];
    const hasInit = TaskTemplate.ContainerSpec?.Init === true;
    // The deployment has added the remedy.
    if (hasInit && task.Spec.ContainerSpec?.Init !== true) return [];
    const remedy = hasInit
      ? 'make its program exit on the stop signal, or raise "stop_grace_period"'
      : 'if its program ignores the stop signal because it runs as PID 1, set "init: true"';
    return `service ${Name}: the update waited for a task that did not exit within its stop grace period and was killed; ${remedy}`;
  });
}

function wasKilled({ Status, Spec }: TaskJson, since: string): boolean {
  return (
    Status.State === "shutdown" &&
    Status.ContainerStatus?.ExitCode === killedExitCode &&
    Spec.ContainerSpec?.StopGracePeriod !== 0 &&
    Date.parse(Status.Timestamp ?? "") >= Date.parse(since)
  );
}
