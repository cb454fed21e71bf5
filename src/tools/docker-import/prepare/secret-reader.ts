/**
 * Reads the values of Docker's secrets, which its API does not return. A temporary service mounts
 * them, and `cat` runs in its container. The values pass only through sockets and memory.
 */
import { failure } from "../../../lib/errors.ts";
import type { NodeJson, ServiceJson } from "../../../specs/engine-types.ts";
import { type Engine, isRunningTask } from "../engine.ts";
import { secretReaderSeconds } from "../limits.ts";
import type { Session } from "../session.ts";
import { helperLabel, type SecretJson } from "../types.ts";

const readerName = "shoal-import-secret-reader";
/** The image of the helpers has no files. The reader mounts the host's programs read-only. */
const helperImage = "shoal-import-helper";
const programDirectories = ["/bin", "/lib", "/lib64", "/usr"];
/** The length of a frame header in a multiplexed stream. */
const frameHeaderBytes = 8;

/** Returns the ID of the helpers' image on a node, and creates the image if necessary. */
export async function ensureHelperImage(session: Session, node: string): Promise<string> {
  const image = await session.docker(node).find<{ Id: string }>(`/images/${helperImage}/json`);
  return image?.Id ?? (await session.operations(node).createEmptyImage(helperImage));
}

/** Removes the reader, which a killed command may have left. */
export async function removeSecretReader(session: Session): Promise<void> {
  const reader = await session.docker().findService(readerName);
  if (reader?.Spec.Labels?.[helperLabel] === undefined) return;
  await session.docker().remove(`/services/${reader.ID}`);
}

/** Calls `consume` with each secret's value. */
export async function readSecrets(
  session: Session,
  secrets: readonly SecretJson[],
  consume: (secret: SecretJson, value: Promise<Buffer>) => Promise<void>,
): Promise<void> {
  if (secrets.length === 0) return;
  const docker = session.docker();
  const node = await chooseNode(session);
  session.print(`Reading Docker's secrets on ${node}`);
  const spec = await buildReaderSpec(session, node, secrets);
  const { ID: id } = await docker.post<Pick<ServiceJson, "ID">>("/services/create", spec);
  try {
    let containerId = "";
    await session.waitUntil(async () => {
      const [task] = await docker.listTasks([id]);
      if (["failed", "rejected"].includes(task?.Status.State ?? "")) {
        throw failure("internal", `the service that reads the secrets failed: ${task?.Status.Err}`);
      }
      containerId = task?.Status.ContainerStatus?.ContainerID ?? "";
      return task && isRunningTask(task) ? null : `service ${readerName} has not started`;
    });
    for (const secret of secrets) {
      await consume(secret, readSecret(session.docker(node), containerId, secret));
    }
  } finally {
    await removeSecretReader(session);
  }
}

/** Prefers this node, so that the values do not cross the network. */
async function chooseNode(session: Session): Promise<string> {
  const nodes = await session.docker().get<NodeJson[]>("/nodes");
  const active = session.journal.nodes.filter(({ dockerId }) =>
    nodes.some(({ ID, Spec }) => ID === dockerId && Spec.Availability === "active"),
  );
  const node = active.find(({ isLocal }) => isLocal) ?? active[0];
  if (node !== undefined) return node.name;
  throw failure("failed-precondition", "reading Docker's secrets needs an active node");
}

async function buildReaderSpec(session: Session, node: string, secrets: readonly SecretJson[]) {
  const states = await session.operations(node).inspectDirectories(programDirectories);
  return {
    Name: readerName,
    Labels: { [helperLabel]: session.journal.id },
    TaskTemplate: {
      ContainerSpec: {
        Image: await ensureHelperImage(session, node),
        Command: ["/bin/sleep", String(secretReaderSeconds)],
        Labels: { [helperLabel]: session.journal.id },
        StopSignal: "SIGKILL",
        Mounts: programDirectories
          .filter((_, index) => states[index] === "data")
          .map((path) => ({ Type: "bind", Source: path, Target: path, ReadOnly: true })),
        Secrets: secrets.map(({ ID, Spec }) => ({
          SecretID: ID,
          SecretName: Spec.Name,
          File: { Name: ID, UID: "0", GID: "0", Mode: 0o400 },
        })),
      },
      Placement: { Constraints: [`node.id==${session.getNode(node).dockerId}`] },
      RestartPolicy: { Condition: "none" },
      LogDriver: { Name: "none" },
    },
  };
}

async function readSecret(engine: Engine, containerId: string, { ID, Spec }: SecretJson) {
  const exec = { Cmd: ["/bin/cat", `/run/secrets/${ID}`], AttachStdout: true };
  const { Id } = await engine.post<{ Id: string }>(`/containers/${containerId}/exec`, exec);
  const stream = await engine.send("POST", `/exec/${Id}/start`, {});
  const chunks: Buffer[] = [];
  let offset = 0;
  while (offset + frameHeaderBytes <= stream.length) {
    const start = offset + frameHeaderBytes;
    offset = start + stream.readUInt32BE(offset + 4);
    chunks.push(stream.subarray(start, offset));
  }
  const { ExitCode } = await engine.get<{ ExitCode: number | null }>(`/exec/${Id}/json`);
  if (ExitCode === 0 && offset === stream.length) return Buffer.concat(chunks);
  const reason = `cat exited with code ${ExitCode}; supply the value with --secret ${Spec.Name}=FILE`;
  throw failure("internal", `it cannot be read: ${reason}`);
}
