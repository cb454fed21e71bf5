import { expect, test } from "vitest";
import { writeProject } from "../../stacks/cli/testing/project-folder.ts";
import type { FileEntry } from "../model/messages.ts";
import { findPrivateFiles } from "./private-files.ts";

test("finds .env and the named files, but no other file of their names", async () => {
  const layer = writeProject({
    "srv/.env": "a",
    "srv/keys/db": "bb",
    "srv/app.py": "c",
    token: "other",
  });
  const sizes = { ".env": 1, "keys/db": 2, "app.py": 1, token: 1 };
  const entries = Object.entries(sizes).map(([path, size]): FileEntry => [path, "file", size, ""]);
  expect(await findPrivateFiles(entries, ["keys/db", "token"], [layer])).toEqual([
    "/srv/.env",
    "/srv/keys/db",
  ]);
});
