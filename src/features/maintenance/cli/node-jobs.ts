/** The one-off jobs that check a node or install the package on it. */

import type { Cli } from "../../../cli/cli.ts";
import { filterQuery } from "../../../cli/client.ts";
import { readFrames } from "../../../cli/output/stdcopy.ts";
import { ignoreStatus, limitRequest } from "../../../cli/polling.ts";
import { abbreviate } from "../../../lib/abbreviate.ts";
import { userNamespaceKey } from "../../../model/task-user-namespace.ts";
import type { NodeJson, ServiceJson, TaskJson } from "../../../specs/engine-types.ts";
import { upgradeJobLabel } from "../model/upgrade.ts";
import { upgradeCommandLabel } from "./job-scripts.ts";

const namePrefix = "shoal-upgrade-";
const causeLengthMax = 600;

export interface NodeJob {
  readonly mode: "check" | "install";
  readonly node: NodeJson;
  readonly image: string;
}

export type JobState =
  | { readonly kind: "absent" | "ended" }
  | { readonly kind: "active" | "failed"; readonly reason: string };

/** The name does not depend on the command, so that two commands cannot start an installation each. */
export function getJobName({ mode, node }: Omit<NodeJob, "image">): string {
  return `${namePrefix}${mode}-${node.ID}`;
}

/** Does nothing if the job exists, so that a request whose response was lost can be repeated. */
export async function startJob(cli: Cli, job: NodeJob): Promise<void> {
  const { mode, node, image } = job;
  const command = node.Description?.Engine?.Labels?.[upgradeCommandLabel] ?? "";
  const body = {
    Name: getJobName(job),
    // The job installs a package as the host's root.
    Labels: { [upgradeJobLabel]: mode, [userNamespaceKey]: "off" },
    Mode: { ReplicatedJob: { MaxConcurrent: 1, TotalCompletions: 1 } },
    TaskTemplate: {
      ContainerSpec: {
        Image: image,
        Command: ["/bin/sh", "/upgrade/container.sh", mode, node.ID, command],
        Mounts: [{ Type: "bind", Source: "/", Target: "/host" }],
        // Both would keep the job from the host's system bus.
        Privileges: { AppArmor: { Mode: "disabled" }, SELinuxContext: { Disable: true } },
      },
      LogDriver: { Name: "json-file" },
      Placement: { Constraints: [`node.id==${node.ID}`] },
      RestartPolicy: { Condition: "none" },
    },
  };
  await cli
    .engine()
    .json("POST", "/services/create", { body, signal: limitRequest(cli) })
    .catch(ignoreStatus(409));
}

export async function inspectJob(cli: Cli, name: string): Promise<JobState> {
  const query = { filters: filterQuery({ service: { [name]: true } }) };
  const tasks = await cli
    .engine()
    .json<TaskJson[]>("GET", "/tasks", { query, signal: limitRequest(cli) })
    .catch(ignoreStatus(404));
  if (tasks === null) return { kind: "absent" };
  const [task] = tasks;
  const { State = "new", Err = "" } = task?.Status ?? {};
  if (State === "complete") return { kind: "ended" };
  if (task === undefined || !["failed", "rejected", "shutdown", "orphaned"].includes(State)) {
    return { kind: "active", reason: Err };
  }
  const output = State === "failed" ? await readOutput(cli, task) : "";
  return { kind: "failed", reason: output || Err || `its job ended in the state ${State}` };
}

/** Removes the jobs with this mode, or all. An installation that has begun continues on its host. */
export async function removeJobs(cli: Cli, mode?: NodeJob["mode"]): Promise<void> {
  const label = mode === undefined ? upgradeJobLabel : `${upgradeJobLabel}=${mode}`;
  const services = await cli.engine().json<ServiceJson[]>("GET", "/services", {
    query: { filters: filterQuery({ label: { [label]: true } }) },
    signal: limitRequest(cli),
  });
  for (const { ID } of services.filter(isUpgradeJob)) {
    await cli
      .engine()
      .json("DELETE", `/services/${ID}`, { signal: limitRequest(cli) })
      .catch(ignoreStatus(404));
  }
}

function isUpgradeJob({ Spec }: ServiceJson): boolean {
  const keys = Object.keys(Spec.Labels ?? {}).filter((key) => key !== userNamespaceKey);
  return Spec.Name?.startsWith(namePrefix) === true && keys.length === 1;
}

async function readOutput(cli: Cli, { ID }: TaskJson): Promise<string> {
  const response = await cli.engine().stream("GET", `/tasks/${ID}/logs`, {
    query: { stdout: "1", stderr: "1", tail: "5" },
    signal: limitRequest(cli),
  });
  let output = "";
  for await (const { payload } of readFrames(response)) output += payload.toString();
  return abbreviate(output.replace(/\s+/g, " ").trim().replace(/\.$/, ""), causeLengthMax);
}
