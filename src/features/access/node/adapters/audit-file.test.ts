import { appendFileSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import type { AuditEntry } from "../../model/audit.ts";
import { AuditFile, auditFilesMax } from "./audit-file.ts";

const everything = { since: "", user: "", stack: "" };

function anEntry(second: number, fields: Partial<AuditEntry> = {}): AuditEntry {
  return {
    Time: new Date(second * 1000).toISOString(),
    Node: "m1",
    User: "ana",
    Source: "unix",
    Via: "user",
    Request: "DELETE /services/a",
    Verb: "delete",
    Kind: "service",
    Object: "a",
    Stack: "shop",
    Result: "allowed",
    ...fields,
  };
}

function openFile(bytesMax?: number) {
  const directory = mkdtempSync(join(tmpdir(), "shoal-audit-"));
  const path = join(directory, "audit.log");
  const file = new AuditFile(path, bytesMax);
  onTestFinished(() => {
    file.close();
    rmSync(directory, { recursive: true });
  });
  return { directory, path, file };
}

test("rotation keeps the newest entries in order", async () => {
  const { directory, file } = openFile(2 * (JSON.stringify(anEntry(0)).length + 1));
  const entries = Array.from({ length: 30 }, (_, second) => anEntry(second));
  for (const entry of entries) file.append(entry);
  expect(readdirSync(directory)).toHaveLength(auditFilesMax);
  expect((await file.read(everything)).Entries).toEqual(entries.slice(-2 * auditFilesMax));
});

test("a query selects entries by time, user and stack", async () => {
  const { file } = openFile();
  const entries = [
    anEntry(1),
    anEntry(2),
    anEntry(3, { User: "bo" }),
    anEntry(4, { Stack: "blog" }),
  ];
  for (const entry of entries) file.append(entry);
  const query = { since: anEntry(2).Time, user: "ana", stack: "shop" };
  expect((await file.read(query)).Entries).toEqual([anEntry(2)]);
});

test("a client's text cannot add a line, and an incomplete line does not damage the next", async () => {
  const { path, file } = openFile();
  const entry = anEntry(1, { Object: `a"}\r\n${JSON.stringify(anEntry(2))}\u2028\u001b[2J` });
  appendFileSync(path, '{"Time":"19');
  file.append(entry);
  expect(readFileSync(path, "utf8").split("\n")).toHaveLength(3);
  expect((await file.read(everything)).Entries).toEqual([entry]);
});
