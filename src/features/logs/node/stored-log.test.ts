import { once } from "node:events";
import { watch } from "node:fs";
import { mkdtemp, rm, utimes, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { type LoggedTask, segmentName } from "../model/task-log.ts";
import { StoredLog } from "./stored-log.ts";

test("a directory that has been quiet still shows each rotation at the next sweep", async () => {
  const directory = await mkdtemp(join(tmpdir(), "shoal-stored-log-"));
  const stored = new StoredLog({ id: "t1" } as LoggedTask, directory, false);
  onTestFinished(() => stored.discard().then(() => rm(directory, { recursive: true })));
  for (const count of [1, 2, 3]) {
    await utimes(directory, count, count);
    // The first sweep lists the directory, and the second starts to watch it.
    for (let sweep = 0; sweep < 3; sweep++) await stored.refreshArchived();
    // The notification can arrive after the write has returned. All watchers get it together.
    const watcher = watch(directory);
    await Promise.all([
      once(watcher, "change"),
      writeFile(stored.path(segmentName(count, false)), "line\n"),
    ]);
    watcher.close();
    await stored.refreshArchived();
    expect(stored.segments).toHaveLength(count);
  }
});
