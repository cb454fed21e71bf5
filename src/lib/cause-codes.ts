/**
 * The codes by which a program recognizes the cause of a failure or a warning. A released code keeps
 * its meaning. `npm run reference` lists them in the manual.
 */

export const causeCodes = {
  "accepted-loss": "The change has a loss, which `--yes` or the lack of a terminal has accepted.",
  "backup-failed": "The backup before a deployment has failed.",
  "build-failed": "An image could not be built, or its files could not be uploaded.",
  "build-warning": "A build has succeeded or continues, but something in it needs attention.",
  "connection-lost":
    "The manager stopped answering while the command waited. The deployment continues.",
  "dependency-stopped": "The service waits for another one that is scaled to 0.",
  "deployment-failed": "A deployment has failed for a reason that has no code of its own.",
  "deployment-paused": "A user has paused the update of a service.",
  "deployment-replaced": "Another change has replaced the revision for which the command waited.",
  "disk-hold":
    "The service gets no task on another node, because one of its tasks has filled a disk.",
  "earlier-migration-failed":
    "A release step or a job of an earlier deployment has failed meanwhile.",
  "ended-with-node": "The task ended when its node lost power or rebooted.",
  "file-warning": "A Compose file or a stack file has a setting that may not do what it seems to.",
  "filled-disk": "The task has filled the disk of its node.",
  "http-errors": "The service answers too many requests with a 5xx status.",
  interrupted: "The user has interrupted the command.",
  "invalid-file": "A Compose file or a stack file has an error.",
  "migration-failed": "A release step or a job has failed.",
  "missing-external-object":
    "A network, secret or config that a file declares as external does not exist in the swarm.",
  "missing-grants": "The user lacks rights that an admin can grant.",
  "missing-interpreter": "The task's program exists, but its interpreter or C library does not.",
  "missing-steps": "A restored volume lacks the release steps of the service's version.",
  "missing-variable": "A variable that a file requires has no value.",
  "no-suitable-node": "No node meets the task's constraints, or has room for it.",
  "node-blocked": "A condition blocks the only node on which the task can run.",
  "node-out-of-memory": "The kernel killed the task because its node ran out of memory.",
  "not-ready": "The task runs, but fails its readiness check.",
  "output-unavailable": "The output of a task could not be read.",
  "plan-warning": "The plan of the change has a warning.",
  "port-in-use": "Another service already publishes the port.",
  "pull-failed": "A node could not pull an image.",
  "renamed-service": "A new service would use the data of one that the file no longer defines.",
  "replaces-writer": "The task waits until its predecessor has released a database.",
  "route-in-use": "Another service of the stack already has the route, as after a rename.",
  "route-problem": "A route does not work as it should, or could not be checked.",
  "second-writer": "The task would write to a database that another task uses.",
  "service-not-ready": "A service is not ready, although the deployment has succeeded.",
  "start-failed":
    "The command of a task could not be started, for example because its image lacks it.",
  "task-failed": "A task has exited. Its logs usually say why.",
  "task-killed": "A task did not exit within its stop grace period, and was killed.",
  "task-out-of-memory": "The kernel killed the task at its own memory limit.",
  "task-rejected": "A node could not prepare a task, for example its image or a mount.",
  "task-warning":
    "A task has started without a part of its version, or has failed at its first start.",
  "unconfirmed-loss": "The change has a loss that nobody has accepted. Nothing was changed.",
  unhealthy: "The task was stopped because it failed its health check.",
  "volume-node-unsuitable": "The node that has the task's volume cannot run the task.",
  "volume-unavailable": "The data of a volume is lost, or on a node that is down.",
  "wait-timeout": "The stack has not converged within the timeout. The deployment continues.",
  "wrong-port": "The task does not listen on the port of its route.",
} as const;

export type CauseCode = keyof typeof causeCodes;
