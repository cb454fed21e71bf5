/** Concurrent changes must not bring back rights or certificates that an admin has taken away. */
import { expect, test } from "vitest";
import { instant } from "../../../model/testing/rows.ts";
import { insertRow } from "../../../store/actions.ts";
import type { UserCertificate } from "../model/user.ts";
import { ana, createSwarmView } from "./testing/forbidden-specs.ts";
import { addCertificate, findUser, updateUser } from "./users.ts";

const view = createSwarmView(insertRow("users", { id: "u", spec: ana, certificates: [] }));
const now = instant(1);

test("an update needs the current version, and cannot rename the user", () => {
  const { version } = findUser(view, "ana").meta;
  expect(updateUser(view, "ana", version, ana, now)).toHaveLength(1);
  expect(() => updateUser(view, "ana", version - 1, ana, now)).toThrow("out of sequence");
  expect(() => updateUser(view, "ana", version, { ...ana, name: "bo" }, now)).toThrow("renaming");
});

test("a certificate is stored only if the current authority has signed it", () => {
  const add = (generation: number) => () =>
    addCertificate(view, "u", { generation } as UserCertificate, null, now);
  expect(add(0)).not.toThrow();
  expect(add(1)).toThrow("was rotated while the certificate was issued");
});
