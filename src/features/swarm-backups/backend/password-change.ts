/** Checks a new password for a repository that holds backups, before it replaces the working one. */
import { failure } from "../../../lib/errors.ts";
import type { Secret } from "../../../model/secret.ts";
import type { View } from "../../../store/types.ts";
import { hasResticProblem } from "../../volumes/backup/adapters/restic-errors.ts";
import { hasBackups } from "../../volumes/control/backups/jobs.ts";
import { parseBackupRepository } from "../../volumes/model/backup-repository.ts";
import type { OpenRepository } from "../repository/swarm-repository.ts";

const checkMsMax = 15_000;

/**
 * Refuses only a password that the repository rejects. A manager may be unable to reach the
 * repository of a volume, and it never contacts an address that the new content introduces.
 */
export async function checkPasswordChange(
  view: View,
  secret: Secret,
  data: string,
  openRepository: OpenRepository,
): Promise<void> {
  const { name } = secret.spec;
  if (data === "" || data === secret.spec.data || !hasBackups(secret, view)) return;
  const next = parseBackupRepository(name, data);
  try {
    const current = parseBackupRepository(name, secret.spec.data);
    const RESTIC_PASSWORD = next.variables["RESTIC_PASSWORD"] ?? "";
    if (next.variables["RESTIC_REPOSITORY"] !== current.variables["RESTIC_REPOSITORY"]) return;
    if (RESTIC_PASSWORD === current.variables["RESTIC_PASSWORD"]) return;
    const repository = { ...current, variables: { ...current.variables, RESTIC_PASSWORD } };
    await openRepository(repository, AbortSignal.timeout(checkMsMax)).listIds();
  } catch (error) {
    if (!hasResticProblem(error, "password")) return;
    throw failure(
      "invalid",
      `updating secret ${name}: the new RESTIC_PASSWORD does not open the repository that holds its backups; correct it, or add it with "restic key add" first`,
    );
  }
}
