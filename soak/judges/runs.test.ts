import { expect, test } from "vitest";
import { type JournalEntry, toJournalEntry } from "../journal.ts";
import { RunJudge } from "./runs.ts";

function aJudge() {
  const journal: JournalEntry[] = [];
  const judge = new RunJudge(journal);
  return {
    judge,
    run: (line: string, input?: string) => judge.noteCommand(line.split(" "), input),
    report(event: string, variables: string) {
      journal.push(toJournalEntry(event, "task", variables.split(" ")));
      judge.check();
    },
  };
}

const deploy = "shoal stack deploy -c - shop";
const file =
  'services: {web: {environment: {RELEASE: "2"}}, migrate: {environment: {RELEASE: "2"}}}';
const job = "NAME=shop_migrate RELEASE=2 SCHEMA=2";
const web = "NAME=shop_web RELEASE=2 SCHEMA=2 STEPS=2";

test("a deployment allows one run of each job in its file, with the file's release", () => {
  const { run, report } = aJudge();
  run(deploy, file);
  expect(() => report("begin", `${job} RELEASE=1`)).toThrow("a migration job ran without");
  expect(() => report("begin", "NAME=shop_fix")).toThrow("a one-off job ran without");
  report("begin", job);
  expect(() => report("begin", job)).toThrow("a migration job ran without");
});

test.each([
  "shoal stack rollback shop",
  "shoal stack abort shop",
  "shoal secret update shop_token -",
  "shoal service update --dry-run --force shop_migrate",
])('"%s" is no request', (line) => {
  const { run, report } = aJudge();
  run(line);
  expect(() => report("begin", job)).toThrow("without a request");
});

test("a request that the swarm has not used before it settled excuses no later run", () => {
  const { judge, run, report } = aJudge();
  run("docker service update --force shop_migrate");
  judge.forgetRequests();
  expect(() => report("begin", job)).toThrow("without a request");
});

test("release steps run in order, once each, and before the tasks of their version", () => {
  const { run, report } = aJudge();
  run(deploy, file);
  report("begin", `${web} STEP=1`);
  expect(() => report("begin", `${web} STEP=2`)).toThrow("before an earlier one");
  report("end", `${web} STEP=1`);
  expect(() => report("begin", `${web} STEP=1`)).toThrow("a release step ran without");
  expect(() => report("serve", web)).toThrow("before its release steps");
  report("end", `${web} STEP=2`);
  report("serve", web);
});

test("a server needs its schema, unless the operator has named its revision", () => {
  const { run, report } = aJudge();
  const api = "NAME=shop_api RELEASE=3 SCHEMA=3";
  report("end", job);
  report("serve", `${api} SCHEMA=1`);
  expect(() => report("serve", api)).toThrow("before the migration it awaits");
  run("shoal service rollback --to 3 shop_api");
  report("serve", api);
});
