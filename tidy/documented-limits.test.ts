/** Goal: every number in the tables of docs/reference/limits.md equals its constant. How: both are read as text. */
import { readFileSync } from "node:fs";
import { runInNewContext } from "node:vm";
import { expect, test } from "vitest";

/** The constant of each row, as `file#name` below src/. */
const constants: Readonly<Record<string, string>> = {
  "Connections to the cluster port": "io/connections/connection-limit.ts#clusterConnectionsMax",
  "Connections to API sockets": "io/connections/connection-limit.ts#unixApiConnectionsMax",
  "Connections to the TCP API": "io/connections/connection-limit.ts#tcpApiConnectionsMax",
  "Connections to the socket of one task":
    "features/access/node/task-sockets.ts#taskConnectionsMax",
  "Requests per second on the socket of one task":
    "features/access/api/task-gateway.ts#taskRequestsPerSecondMax",
  "Connections to the registry": "io/connections/connection-limit.ts#registryConnectionsMax",
  "Connections to the dashboard": "io/connections/connection-limit.ts#dashboardConnectionsMax",
  "Connections of one entry node to the dashboard or the registry":
    "features/http/node/built-in/limits.ts#builtInConnectionsMax",
  "Registry requests that wait for a password check":
    "image/registry-server/limits.ts#pendingPasswordsMax",
  "Connections to the metrics endpoint": "io/connections/connection-limit.ts#metricsConnectionsMax",
  "Time without a request": "io/connections/connection-limit.ts#idleMsDefault",
  "Session messages that wait for one node": "wire/limits.ts#channelBufferedBytesMax",
  "Session messages that wait between a follower and the leader":
    "manager/relay/limits.ts#queuedBytesMax",
  "Time without an authorized request on the cluster port":
    "io/cluster/listener.ts#unauthorizedMsMax",

  "URL and headers": "api/limits.ts#headerBytesMax",
  "Name or ID in a path": "api/limits.ts#pathParameterLengthMax",
  "Time to send the headers": "api/limits.ts#headersTimeoutMs",
  "JSON body": "api/limits.ts#jsonBodyBytesMax",
  "JSON nesting": "lib/json-limits.ts#jsonDepthMax",
  "Values in a JSON document": "lib/json-limits.ts#jsonValuesMax",
  "Entries of a map of strings": "api/limits.ts#mapEntriesMax",
  "Objects in one list": "api/limits.ts#listObjectsMax",
  "Values of one filter": "api/limits.ts#filterValuesMax",
  "Search results": "api/routes/registry.ts#searchLimitMax",
  "Entries that `shoal audit` returns": "features/access/model/audit.ts#auditEntriesMax",

  "Length of an expression": "patterns/patterns.ts#patternLengthMax",
  "Size of a compiled expression": "patterns/patterns.ts#patternInstructionsMax",
  "Matching one name": "patterns/patterns.ts#valueStepsMax",
  "Matching one filter against a list": "patterns/patterns.ts#matchStepsMax",

  "Length of a template": "lib/go-template-limits.ts#templateLengthMax",
  "Length of a host name's template": "model/expand.ts#hostnameTemplateLengthMax",
  "Nesting of a template": "lib/go-template-limits.ts#templateDepthMax",
  "Template steps": "lib/go-template-limits.ts#templateStepsMax",
  "Template output": "lib/go-template-limits.ts#templateOutputMax",
  "Widths in one `printf`": "lib/go-template-limits.ts#printfWidthMax",

  "Nodes of a swarm with the mesh": "features/mesh/model/addresses.ts#meshNodesMax",
  "Managers that relay": "features/mesh/model/addresses.ts#relaysMax",
  "Peers that a node pings every second": "features/mesh/node/limits.ts#peersAtFullRateMax",
  "Paths in one list": "features/mesh/model/status.ts#listedPathsMax",

  "Stored size of one change": "manager/limits.ts#entryBytesMax",
  "Nodes of a swarm": "manager/swarm-size.ts#nodesMax",
  "Stored size of the tasks that all services ask for": "manager/swarm-size.ts#taskBytesMax",
  "Snapshot that a manager sends to another": "wire/limits.ts#raftSnapshotBytesMax",
  "State in a swarm backup": "membership/recovery/backup-content.ts#backupBytesMax",
  "Replicas or job completions": "model/validate.ts#replicasMax",
  "Time that a client waits for a sleeping service": "features/sleep/model/limits.ts#holdMsMax",
  "Maximum of `shoal.scale`": "model/scale-labels.ts#scaleReplicasMax",
  "Time to read the queue of `shoal.scale.queue`":
    "features/scaling/model/limits.ts#queueTimeoutMs",
  "Queues that a node reads at a time": "features/scaling/model/limits.ts#queueReadsMax",
  "Services in a node's report of their load":
    "features/scaling/model/limits.ts#servicesPerReportMax",
  "Published ports of a service": "model/spec-limits.ts#servicePortsMax",
  "Placement preferences": "model/spec-limits.ts#preferencesMax",
  "Constraints, platforms, generic resources or networks":
    "model/spec-limits.ts#placementEntriesMax",
  "Value of a service's `shoal.*` label": "model/spec-limits.ts#shoalLabelLengthMax",
  "Value of `shoal.allow-from`": "model/spec-limits.ts#allowFromLengthMax",
  "Entries of `shoal.allow-from`": "model/allow-from.ts#allowRulesMax",
  "Name of a service or network": "model/validate.ts#nameLengthMax",
  "Name of a secret or config": "model/validate-secret.ts#nameLengthMax",
  "Unexpired certificates of a user": "features/access/model/user.ts#userCertificatesMax",
  "Stacks, shares, port ranges or grants of a user":
    "features/access/model/user.ts#userListEntriesMax",
  "Join tokens that were created": "manager/control/join-tokens.ts#tokensMax",
  "Variable from a secret, with its name": "worker/secret-env.ts#variableBytesMax",
  "All variables from the secrets of a task": "worker/secret-env.ts#secretEnvBytesMax",
  "Secret of a backup repository": "features/volumes/model/backup-repository.ts#secretBytesMax",
  "List of a volume's snapshots, as restic prints it":
    "features/volumes/backup/adapters/limits.ts#outputLineBytesMax",
  "Writes in progress on a manager": "manager/limits.ts#proposalsMax",

  "Host name": "model/validate.ts#hostnameBytesMax",
  Mounts: "model/spec-limits.ts#mountsMax",
  "Exposed ports": "api/limits.ts#containerPortsMax",
  "Name of a volume": "model/volume.ts#nameLengthMax",
  "Names of volumes that a node reports": "features/volumes/model/node-volumes.ts#listedVolumesMax",
  "Volume plugins that a node reports": "engine/plugins/limits.ts#reportedDriversMax",
  "Response of a volume plugin": "engine/adapters/plugins/plugin-transport.ts#responseBytesMax",
  "File systems of mounts that a node accesses at once": "io/user-paths/file-helpers.ts#helpersMax",
  "Configuration of a plugin": "model/plugin-config.ts#pluginConfigBytesMax",
  "Tag, labels and variables on a log line":
    "engine/containers/native-create.ts#logAttributesLengthMax",
  "Past events that a node keeps": "engine/event-log.ts#eventsMax",

  "Name of an image": "image/format/reference.ts#nameLengthMax",
  "Layers of an image": "image/format/config.ts#layersMax",
  "Manifest or index": "image/registry-client/limits.ts#manifestBytesMax",
  "Image configuration": "image/dockerfile/image-size.ts#configBytesMax",
  "Entries that `--change` copies": "image/format/changes.ts#copiedEntriesMax",
  "Archive for `docker load` or `docker import`":
    "image/store/content/archive-spool.ts#archiveBytesMax",
  "Entries in an archive for `docker load`": "image/store/content/archive-spool.ts#entriesMax",
  "Images in an archive or index": "image/format/manifest.ts#imagesMax",
  "Layers that a manager pulls for other nodes at a time":
    "image/distribution/pull-relay.ts#relayedBlobsMax",
  "Tags for `docker pull --all-tags`": "image/registry-client/limits.ts#tagsMax",
  "Pages of a registry's list of tags": "image/registry-client/limits.ts#tagPagesMax",

  "Dockerfile or `.dockerignore`": "image/builder/context.ts#textBytesMax",
  "Line of a Dockerfile": "image/dockerfile/limits.ts#lineCharactersMax",
  "Word after variable expansion": "image/dockerfile/limits.ts#wordCharactersMax",
  [`Pattern in \`\${name#pattern}\``]: "image/dockerfile/limits.ts#patternCharactersMax",
  "Lines of a Dockerfile": "image/dockerfile/limits.ts#linesMax",
  Instructions: "image/dockerfile/limits.ts#instructionsMax",
  "Text of all instructions": "image/dockerfile/limits.ts#instructionCharactersMax",
  Stages: "image/dockerfile/limits.ts#stagesMax",
  "Variable expansion in one instruction": "image/dockerfile/limits.ts#expansionStepsMax",
  "Nesting of substitutions": "image/dockerfile/limits.ts#expansionDepthMax",
  "Names in one `ENV`, `LABEL` or `ARG`": "image/dockerfile/limits.ts#namesMax",
  "Ports in one `EXPOSE`": "image/dockerfile/limits.ts#exposedPortsMax",
  "Patterns of `.dockerignore` or `--exclude`": "image/dockerfile/limits.ts#ignoreCharactersMax",
  "Matching one path against patterns": "image/dockerfile/limits.ts#pathStepsMax",
  "Error message for a BuildKit client": "api/buildkit/grpc.ts#errorLengthMax",
  "File that `ADD` downloads": "image/builder/remote.ts#fileBytesMax",
  "Build secret": "image/builder/steps/secret-mounts.ts#secretBytesMax",
  "Steps in the build cache": "image/builder/cache.ts#stepsMax",

  "Pushed manifest": "image/registry-server/limits.ts#manifestBytesMax",
  "Pushed blob": "image/registry-server/limits.ts#blobBytesMax",
  "Open uploads": "image/registry-server/limits.ts#uploadsMax",
  "Names in one page of a list": "image/registry-server/limits.ts#pageSizeMax",

  "Key and chain of a site's certificate": "features/http/issuer/limits.ts#pemBytesMax",
  "Orders with HTTP challenges at a time": "features/http/issuer/limits.ts#ordersMax",
  "Failed validations of a name in an hour":
    "features/http/issuer/limits.ts#failedValidationsPerHourMax",
  "Request to an ACME server": "features/http/issuer/limits.ts#requestMs",
  "Wait for a validation or a certificate": "features/http/issuer/limits.ts#orderStepMs",
  "Run of a DNS job": "features/http/issuer/limits.ts#jobRunMs",

  "Routed host names": "features/http/model/host.ts#hostsMax",
  "Path of a route": "model/http-labels.ts#routePathLengthMax",
  "Allowed subnets of a service": "model/http-labels.ts#allowedSubnetsMax",
  "Users in a password file": "features/http/model/passwords.ts#passwordsMax",
  "Cost of a bcrypt hash": "features/http/model/passwords.ts#bcryptCostMax",
  "Wrong passwords of a client in a minute": "features/http/node/limits.ts#wrongPasswordsMax",
  "Time to send a site the headers of a request": "features/http/node/limits.ts#requestHeadersMs",
  "URL and headers of a request to a site": "features/http/node/limits.ts#headerBufferBytes",
  "Headers of a request to a site": "features/http/node/limits.ts#headersMax",
  "Time in which a client sends or accepts no data": "features/http/node/limits.ts#clientIdleMs",
  "Time in which a WebSocket carries no data": "features/http/node/limits.ts#webSocketIdleMs",
  "Connections to the proxy of one node": "features/http/node/limits.ts#connectionsMax",

  "Lines of one log search": "features/logs/model/limits.ts#resultLinesMax",
  "Text of one log search": "features/logs/model/limits.ts#resultBytesMax",
  "Time of one node for a log search": "features/logs/model/limits.ts#scanMsMax",
  "`shoal logs --tail`": "features/logs/model/limits.ts#tailLinesMax",
  "Text of the lines of `--tail`": "features/logs/model/limits.ts#tailBytesMax",
  "Services that a log search names": "features/logs/model/limits.ts#namedServicesMax",
  "Log searches on one node at a time": "features/logs/model/limits.ts#nodeSearchesMax",
  "Files in a node's log archive": "features/logs/model/limits.ts#archivedFilesMax",
  "Log archive on a low disk": "features/logs/model/limits.ts#lowDiskBytesMax",
  "Logs that a node copies in a second": "features/logs/model/limits.ts#copyBytesPerSecondMax",
  "Package of an upgrade": "features/maintenance/cli/package-file.ts#packageBytesMax",
  "Nodes that an upgrade checks at a time":
    "features/maintenance/cli/upgrade.ts#concurrentChecksMax",
  "Nodes that wait for the reboot window": "features/maintenance/model/limits.ts#pendingRebootsMax",
  "Run time of the reboot command": "features/maintenance/node/adapters/host.ts#commandMsMax",

  "Live views": "dashboard/limits.ts#viewersMax",
  "Events on the events page": "dashboard/limits.ts#eventRowsMax",
  "Lines on the logs page": "dashboard/page/log-records.ts#keptLinesMax",
  "Entries on the audit page": "dashboard/page/audit-view.ts#shownEntriesMax",
  "Tasks with usage samples on one node": "model/task-usage.ts#usageTasksMax",
  "Tasks on a usage page": "model/task-usage.ts#usageResponseTasksMax",
  "Sign-ins in 20 minutes": "model/sign-ins.ts#signInEntriesMax",
  "Request that plans or deploys a stack": "api/limits.ts#stackBodyBytesMax",
  "Services, networks, secrets or configs in that request": "api/limits.ts#stackObjectsMax",
  "New tasks in one prediction": "manager/rehearsal/limits.ts#rehearsedTasksMax",
  "Time to compute one prediction": "manager/rehearsal/limits.ts#rehearsalMsMax",
  "Predictions that are computed at a time": "manager/rehearsal/limits.ts#concurrentRehearsalsMax",
  "Batches in which an update or a job is predicted": "manager/rehearsal/limits.ts#batchesMax",
  "Constraints for entry nodes, and trusted proxies":
    "features/http/control/settings.ts#settingEntriesMax",
  "File of `--acme-ca-cert`": "features/http/control/settings.ts#acmeCaBytesMax",
  "`shoal http logs --tail`": "features/http/model/access-log.ts#tailLinesMax",
  "Wait of `shoal http renew` for the next outcome": "features/http/cli/renew.ts#renewalWaitMs",
  "Receivers of alerts": "features/alerts/model/limits.ts#receiversMax",
  "Stacks or mail addresses of a receiver": "features/alerts/model/limits.ts#receiverListMax",
  "URL of a receiver": "features/alerts/model/limits.ts#urlLengthMax",
  "Time for a receiver to answer": "features/alerts/model/limits.ts#sendTimeoutMs",
  "Open alerts": "features/alerts/model/limits.ts#openAlertsMax",
  "Resolved alerts that are kept": "features/alerts/model/limits.ts#resolvedAlertsMax",
  "Alerts in one message": "features/alerts/model/limits.ts#alertsPerMessageMax",
  Silences: "features/alerts/model/limits.ts#silencesMax",
  "Revisions of a service or a stack": "features/stacks/model/revision.ts#revisionsMax",
  "Message of a revision": "features/stacks/model/revision.ts#revisionMessageLengthMax",
  "Spec in a service's revision": "features/stacks/model/revision.ts#revisionSpecBytesMax",
  "Specs in a stack's revision": "features/stacks/model/revision.ts#stackRevisionBytesMax",
  "Stack file in a revision": "features/stacks/model/revision.ts#stackFileBytesMax",
  "Chain of `extends` or `include`": "features/stacks/files/compose-project.ts#referenceDepthMax",
  "Included files": "features/stacks/files/compose-project.ts#includedFilesMax",
  "Stack file with its secrets and configs": "dashboard/limits.ts#stackBytesMax",
  "Stack file": "dashboard/limits.ts#stackTextLengthMax",
  "Nesting of a stack file": "features/stacks/files/adapters/yaml.ts#depthMax",
  "Objects of a stack, as JSON": "dashboard/limits.ts#stackPlanLengthMax",
  "Time to read a stack file": "dashboard/limits.ts#stackPlanTimeoutMs",
  "Memory to read a stack file": "dashboard/limits.ts#stackPlanHeapBytesMax",
  "Stack files that wait to be read": "dashboard/limits.ts#stackPlansMax",
  "Stack file with its aliases expanded": "features/stacks/files/adapters/yaml.ts#expandedBytesMax",
};

/** Sizes are stored in bytes and times in milliseconds; any other unit counts as it is. */
const factors: Readonly<Record<string, number>> = {
  KiB: 1024,
  MiB: 1024 ** 2,
  GiB: 1024 ** 3,
  s: 1_000,
  min: 60_000,
};

function documented(): Record<string, number> {
  const rows = readFileSync("docs/reference/limits.md", "utf8").matchAll(
    /^\| ([^|]+) \| ([^|]+) \|/gm,
  );
  return Object.fromEntries(
    [...rows]
      .filter(([, name]) => name !== "Limit")
      .map(([, name, value = ""]) => {
        const [number = "", unit = ""] = value.split(" ");
        return [name, Number(number.replaceAll(",", "")) * (factors[unit] ?? 1)];
      }),
  );
}

function constantAt(place: string): unknown {
  const [file, name] = place.split("#");
  const source = readFileSync(`src/${file}`, "utf8");
  const arithmetic = new RegExp(`const ${name}(?:: number)? = ([\\d_ *+-]+);`).exec(source)?.[1];
  return arithmetic === undefined
    ? `${place} is not a constant number`
    : runInNewContext(arithmetic);
}

test("the documented limits are those of the code", () => {
  const actual = Object.entries(constants).map(([name, place]) => [name, constantAt(place)]);
  expect(documented()).toEqual(Object.fromEntries(actual));
});
