import { expect, test } from "vitest";
import { present } from "../../../lib/assert.ts";
import { insertRow } from "../../../store/actions.ts";
import { ResticError } from "../../volumes/backup/adapters/restic-errors.ts";
import { createCluster } from "../../volumes/control/testing/volume-cluster.ts";
import { writeBackupState } from "../control/lookup.ts";
import type { OpenRepository, SwarmRepository } from "../repository/swarm-repository.ts";
import { checkPasswordChange } from "./password-change.ts";

const describeRepository = (path: string, password: string) =>
  Buffer.from(`RESTIC_REPOSITORY=${path}\nRESTIC_PASSWORD=${password}\n`).toString("base64");

test.each([
  ["a wrong password is refused", "/repo", "typo", 12, "refused"],
  ["an added key is accepted", "/repo", "added", 0, "accepted"],
  ["a repository that the manager lacks is not an obstacle", "/repo", "added", 10, "accepted"],
  ["another repository is not contacted", "/other", "typo", 12, "accepted"],
])("%s", async (_, path, password, exitCode, expected) => {
  const { store, proposer } = createCluster().fixture;
  const data = describeRepository("/repo", "working");
  const spec = { name: "offsite", labels: {}, data, templating: null };
  const last = { secretName: "offsite" } as never;
  proposer.commit([
    insertRow("secrets", { id: "s1", spec }),
    writeBackupState(store.view(), { last }),
  ]);
  const open: OpenRepository = (repository) =>
    ({
      async listIds() {
        expect(repository.variables["RESTIC_PASSWORD"]).toBe(password);
        if (exitCode !== 0) throw new ResticError("list", exitCode, "", repository);
        return new Set<string>();
      },
    }) satisfies Partial<SwarmRepository> as unknown as SwarmRepository;
  const view = store.view();
  const secret = present(view.table("secrets").get("s1"), "the secret");
  const outcome = await checkPasswordChange(
    view,
    secret,
    describeRepository(path, password),
    open,
  ).then(
    () => "accepted",
    () => "refused",
  );
  expect(outcome).toBe(expected);
});
