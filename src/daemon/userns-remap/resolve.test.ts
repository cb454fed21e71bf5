import { expect, test } from "vitest";
import { parseSubordinateIds } from "../../model/subordinate-ids.ts";
import { type HostAccounts, resolveRemap } from "./resolve.ts";

function createHost(subuid: string, subgid = subuid): HostAccounts {
  const files = { subuid: parseSubordinateIds(subuid), subgid: parseSubordinateIds(subgid) };
  const accounts = ["root", "ann", "bob"].map((name, id) => ({ name, id }));
  return {
    find: async (_, key) => accounts.find(({ name, id }) => [name, `${id}`].includes(key)) ?? null,
    readRanges: async (file) => files[file],
    addUser: async (name) => void accounts.push({ name, id: 999 }),
    addRange: async (file, range) => void files[file].push(range),
  };
}

test.each(["ann", "1", "ann:bob", "1:2"])("%s has the user's ranges in order", async (setting) => {
  const subuid = "# ann:5:5\nann:3000:10\nbob:4000:10\nann:x:1\n1:2000:20\n1:3000:10\n";
  expect(await resolveRemap(setting, createHost(subuid, "ann:7000:5\nbob:8000:5"))).toEqual({
    uids: [
      { containerId: 0, hostId: 3000, size: 10 },
      { containerId: 10, hostId: 2000, size: 20 },
    ],
    gids: [{ containerId: 0, hostId: 7000, size: 5 }],
  });
});

test("default creates dockremap once, with ranges that no other user has", async () => {
  const host = createHost("bob:170000:30000\nann:100000:65536", "");
  const expected = {
    uids: [{ containerId: 0, hostId: 200_000, size: 65_536 }],
    gids: [{ containerId: 0, hostId: 100_000, size: 65_536 }],
  };
  expect(await resolveRemap("default", host)).toEqual(expected);
  expect(await resolveRemap("default", host)).toEqual(expected);
});

test("root is not remapped", async () => {
  expect(await resolveRemap("0:0", createHost("root:100000:65536"))).toBeNull();
});

test.each([
  ["a:b:c", "", "Invalid user/group specification"],
  ["ann:", "", "Invalid user/group specification"],
  ["eve", "", 'Error during uid lookup for "eve"'],
  ["7", "", "Uid 7 has no entry in /etc/passwd"],
  ["ann:7", "", "Gid 7 has no entry"],
  ["ann:eve", "", 'Error during groupname lookup for "eve"'],
  ["ann", "bob:1000:10\nann:4294967290:10", 'no subuid ranges found for user "ann"'],
  ["ann", "ann:1000:10\nann:0:1", "ann:0:1 contains the host's ID 0"],
  ["ann", "ann:1000:10\nann:1009:5", "ann:1009:5 overlaps"],
])("%s with the ranges %j is refused", async (setting, ranges, message) => {
  await expect(resolveRemap(setting, createHost(ranges))).rejects.toThrow(message);
});
