import { readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { compare } from "./compare.ts";
import { factsOf, normalize } from "./facts.ts";
import { intended, listIntended } from "./intended.ts";
import { type Format, step, withFormat } from "./scenario.ts";

/** Returns the keys of the unlisted differences between two outputs of `command`. */
function unlisted(format: Format, command: string, shoal: string, dockerd: string): string[] {
  const facts = (out: string) =>
    factsOf(withFormat(format, step(command)), { code: 0, out, err: "" }, new Map());
  return compare([command], facts(shoal), facts(dockerd), intended).unlisted.map(({ key }) => key);
}

const mount = (rest: string): string => `@mounts\n1 2 0:3 /source /data ${rest} - ext4 /dev/vda rw`;
const openFiles = (soft: number, hard: number): string =>
  `@limits\n${"Max open files".padEnd(26)}${soft} ${hard} files`;
const file = (owner: string, time: number): string =>
  `@files\n/a|regular file 644 ${owner} 0,0|1|${time}|/a`;

describe("normalization", () => {
  test.each([
    ["172.17.0.2 172.17.0.20", "<one> 172.17.0.20"],
    ["at 2026-01-02T03:04:05.678Z", "at <time>"],
    ["0001-01-01T00:00:00Z", "0001-01-01T00:00:00Z"],
    ["0123456789ab", "0123456789ab"],
  ])("%s becomes %s", (text, expected) => {
    expect(normalize(text, new Map([["172.17.0.2", "<one>"]]))).toBe(expected);
  });

  test("errors are compared by the phrases that clients match", () => {
    const stderr = (err: string) =>
      factsOf(step("docker rm a"), { code: 1, out: "", err }, new Map()).get("stderr");
    expect(stderr("Error: No such container: a")).toBe(
      stderr("Error response from daemon: no such container a"),
    );
    expect(stderr("Error: No such container: a")).not.toBe(stderr("Error: container a is paused"));
    expect(stderr("sh: one")).not.toBe(stderr("sh: two"));
  });
});

test.each<[string, Format, string, string, string, string[]]>([
  ["null and an empty list", "json", "inspect", '{"A":null}', '{"A":[]}', ["A"]],
  ["a missing field", "json", "inspect", '{"A":{"B":1,"C":0}}', '{"A":{"B":1}}', ["A.C"]],
  ["process IDs", "json", "inspect", '{"Pid":4}', '{"Pid":5}', []],
  ["a process ID and none", "json", "inspect", '{"Pid":0}', '{"Pid":5}', ["Pid"]],
  [
    "the order of mounts",
    "json",
    "inspect",
    '{"Mounts":[{"Destination":"/a"},{"Destination":"/b"}]}',
    '{"Mounts":[{"Destination":"/b"},{"Destination":"/a"}]}',
    [],
  ],
  ["a field of a response", "http", "api.sh", '{"A":1}\n200', '{"A":2}\n200', ["A"]],
  ["the status of a success", "http", "api.sh", "\n204", "\n304", ["status"]],
  ["the status of a refusal", "http", "api.sh", "{}\n400", "{}\n409", ["exit"]],
  ["a repeated line", "lines", "diff", "a\nb\na", "b\na", ["line a"]],
  ["the owner of a file", "probe", "exec", file("0:0", 1.7e9), file("33:33", 1.7e9), ["files /a"]],
  ["the times of new files", "probe", "exec", file("0:0", 1.7e9), file("0:0", 1.8e9), []],
  [
    "a lost modification time",
    "probe",
    "exec",
    file("0:0", 1.7e9),
    file("0:0", 1.5e9),
    ["files /a"],
  ],
  [
    "a private volume, which is listed",
    "probe",
    "run -v db:/data",
    mount("rw"),
    mount("rw master:1"),
    [],
  ],
  [
    "a private volume that is also writable",
    "probe",
    "run -v db:/data:ro",
    mount("rw"),
    mount("ro master:1"),
    ["mounts /data"],
  ],
  [
    "ignored slave propagation",
    "probe",
    "run -v /a:/data:rslave",
    mount("rw"),
    mount("rw master:1"),
    ["mounts /data"],
  ],
  [
    "the default soft limit, which is listed",
    "probe",
    "run",
    openFiles(1024, 9000),
    openFiles(9000, 9000),
    [],
  ],
  [
    "an ignored --ulimit",
    "probe",
    "run --name one --ulimit nofile=9000",
    openFiles(1024, 9000),
    openFiles(9000, 9000),
    ["limits Max open files"],
  ],
])("comparing %s", (_, format, command, shoal, dockerd, expected) => {
  expect(unlisted(format, command, shoal, dockerd)).toEqual(expected);
});

test("what Docker has changed since 20.10 is accepted only from an older dockerd", () => {
  const mode = (value: string) => new Map([["HostConfig.NetworkMode", value]]);
  const count = (major: number) =>
    compare(["docker inspect"], mode('"bridge"'), mode('"default"'), listIntended(major)).unlisted
      .length;
  expect([count(20), count(29)]).toEqual([0, 1]);
});

test("a command that fails on one engine only ends the comparison", () => {
  const facts = (exit: string) =>
    new Map([
      ["exit", exit],
      ["stdout", exit],
    ]);
  expect(compare(["docker run"], facts("125"), facts("0"), intended)).toEqual({
    unlisted: [{ key: "exit", shoal: "125", dockerd: "0" }],
    listed: [],
    diverged: true,
  });
});

test("the table in docs/reference/docker-compatibility.md has exactly the intended differences", () => {
  const [, section = ""] = readFileSync("docs/reference/docker-compatibility.md", "utf8").split(
    "## Compared with Docker 29\n",
  );
  const rows = (section.split("\n## ")[0] ?? "")
    .split("\n")
    .filter((line) => line.startsWith("| "));
  expect(rows.slice(1)).toEqual(
    intended.map(({ difference, reason }) => `| ${difference} | ${reason} |`),
  );
});
