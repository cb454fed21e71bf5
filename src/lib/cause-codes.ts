/**
 * The codes by which a program recognizes the cause of a failure or a warning. A released code keeps
 * its meaning. `npm run reference` lists them in the manual.
 */

export const causeCodes = {
  "accepted-loss": "The change has a loss, which `--yes` or the lack of a terminal has accepted.",
  "build-failed": "An image could not be built, or its files could not be uploaded.",
  "build-warning": "A build has succeeded or continues, but something in it needs attention.",
  "connection-lost":
    "The manager stopped answering while the command waited. The deployment continues.",
  "deployment-failed": "A deployment has failed for a reason that has no code of its own.",
  "deployment-paused": "A user has paused the update of a service.",
  "deployment-replaced": "Another change has replaced the revision for which the command waited.",
  "earlier-migration-failed":
    "A release step or a job of an earlier deployment has failed meanwhile.",
  "file-warning": "A Compose file or a stack file has a setting that may not do what it seems to.",
  interrupted: "The user has interrupted the command.",
  "invalid-file": "A Compose file or a stack file has an error.",
  "migration-failed": "A release step or a job has failed.",
  "missing-external-object":
    "A network, secret or config that a file declares as external does not exist in the swarm.",
  "missing-grants": "The user lacks rights that an admin can grant.",
  "missing-variable": "A variable that a file requires has no value.",
  "output-unavailable": "The output of a task could not be read.",
  "plan-warning": "The plan of the change has a warning.",
  "port-in-use": "Another service already publishes the port.",
  "pull-failed": "A node could not pull an image.",
  "route-errors": "A route answers with server errors after a rollback.",
  "route-problem": "A route does not work as it should, or could not be checked.",
  "service-not-ready": "A service that the deployment has not changed is not ready.",
  "task-failed": "A task has exited with an error, or has failed its health check.",
  "task-killed": "A task did not exit within its stop grace period, and was killed.",
  "task-rejected": "A node could not start a task.",
  "task-warning":
    "A task has started without a part of its version, or has failed at its first start.",
  "unconfirmed-loss": "The change has a loss that nobody has accepted. Nothing was changed.",
  "wait-timeout": "The stack has not converged within the timeout. The deployment continues.",
} as const;

export type CauseCode = keyof typeof causeCodes;
