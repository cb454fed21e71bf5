/** Builds the file from which a container's processes get the variables of `shoal.secret-env`. */
import type { ContainerFile } from "../engine/containers/records.ts";
import { failure } from "../lib/errors.ts";
import { resolveSecretVariables } from "../model/secret-env.ts";
import type { AssignedTask } from "../wire/session.ts";

/**
 * @limit Services and the swarm: Variable from a secret, with its name, in bytes. This is the
 * kernel's limit. The task is rejected.
 *
 * The kernel's limit for `NAME=value` and its terminating NUL byte (MAX_ARG_STRLEN).
 */
const variableBytesMax: number = 128 * 1024;
/**
 * @limit Services and the swarm: All variables from the secrets of a task, in bytes. The task is
 * rejected.
 *
 * The limit for all variables of a task. By default, the kernel allows 2 MiB for the arguments and
 * the environment.
 */
const secretEnvBytesMax: number = 1024 * 1024;
const newline = 0x0a;

/**
 * Returns no file if the task has no such variables. `secretFiles` is in the order of the spec.
 * Throws ShoalError("invalid"), without the value, if a secret cannot be a variable.
 */
export function buildSecretEnvFiles(
  { serviceLabels, spec: { container } }: AssignedTask,
  secretFiles: readonly ContainerFile[],
): readonly ContainerFile[] {
  let totalBytes = 0;
  const entries = resolveSecretVariables(serviceLabels, container).map(({ name, secretIndex }) => {
    const content = secretFiles[secretIndex]?.content ?? new Uint8Array();
    const value = content.at(-1) === newline ? content.subarray(0, -1) : content;
    const entry = Buffer.concat([Buffer.from(`${name}=`), value, Buffer.of(0)]);
    totalBytes += entry.length;
    const problem = findProblem(value, entry.length, totalBytes);
    if (problem === null) return entry;
    throw failure(
      "invalid",
      `setting the variable ${name} from secret ${container.secrets[secretIndex]?.name}: ${problem}; read the secret from its file instead`,
    );
  });
  if (entries.length === 0) return [];
  return [{ target: null, content: Buffer.concat(entries), uid: 0, gid: 0, mode: 0o400 }];
}

function findProblem(value: Uint8Array, entryBytes: number, totalBytes: number): string | null {
  if (value.includes(0)) return "the secret contains a NUL byte";
  if (entryBytes > variableBytesMax) {
    return `the name and the value exceed the kernel's limit of ${variableBytesMax / 1024} KiB for a variable`;
  }
  if (totalBytes > secretEnvBytesMax) {
    return `the variables from secrets exceed ${secretEnvBytesMax / 1024} KiB in total`;
  }
  const isUtf8 = Buffer.from(Buffer.from(value).toString()).equals(value);
  return isUtf8 ? null : "the secret is not valid UTF-8";
}
