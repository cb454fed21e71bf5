/**
 * Tests that a locked key file does not reveal its secrets, opens only with its unlock key, and
 * keeps its contents when that key changes.
 */
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { createNodeKeyFile } from "./node-key-file.ts";

const keyPem = "-----BEGIN PRIVATE KEY-----\nSECRETS\n-----END PRIVATE KEY-----\n";
const certificatePem = "-----BEGIN CERTIFICATE-----\nPUBLIC\n-----END CERTIFICATE-----\n";
const dataKeys = { current: new Uint8Array(32).fill(1), previous: null };
let path = "";
beforeEach(async () => {
  path = join(await mkdtemp(join(tmpdir(), "shoal-lock-")), "swarm-node.pem");
  const file = createNodeKeyFile(path);
  await file.saveIdentity(keyPem, certificatePem);
  await file.saveDataKeys(dataKeys);
});
afterEach(() => rm(join(path, ".."), { recursive: true }));

test("a locked file contains only its certificate in plaintext", async () => {
  const before = await readFile(path, "utf8");
  expect(await createNodeKeyFile(path).lockWith("one")).toBe(true);
  const text = await readFile(path, "utf8");
  expect(text).toContain(certificatePem);
  expect(text).not.toMatch(/SECRETS|PRIVATE|DATA KEYS/);
  const file = createNodeKeyFile(path);
  expect(await file.isLocked()).toBe(true);
  await expect(file.dataKeys()).rejects.toThrow("docker swarm unlock");
  await expect(file.saveIdentity("x", "y")).rejects.toThrow("it is locked");
  expect(await file.unlock("other")).toBe(false);
  expect(await file.unlock("one")).toBe(true);
  expect(await file.dataKeys()).toEqual(dataKeys);
  expect(await readFile(path, "utf8")).toBe(text);
  expect(await file.lockWith(null)).toBe(true);
  const blocks = (all: string) => all.split(/(?=-----BEGIN)/).sort();
  expect(blocks(await readFile(path, "utf8"))).toEqual(blocks(before));
});

test("after each new lock, the data key counts as exposed until it is rotated, even across restarts", async () => {
  const file = createNodeKeyFile(path);
  expect(await file.isExposed()).toBe(false);
  await file.lockWith("one");
  expect(await file.isExposed()).toBe(true);
  await file.saveIdentity(keyPem, certificatePem);
  const again = createNodeKeyFile(path);
  await again.unlock("one");
  expect(await again.isExposed()).toBe(true);
  await again.saveDataKeys({ current: new Uint8Array(32).fill(2), previous: dataKeys.current });
  expect(await again.isExposed()).toBe(false);
  expect(await again.lockWith("one")).toBe(false);
  expect(await again.isExposed()).toBe(false);
  await again.lockWith("two");
  expect(await again.isExposed()).toBe(true);
});

test("corruption is distinguished from a wrong key", async () => {
  await createNodeKeyFile(path).lockWith("one");
  const text = await readFile(path, "utf8");
  const from = text.indexOf("LOCKED KEYS-----") + 17;
  for (let at = from; at < text.length - 35; at += 23) {
    const other = text[at] === "A" ? "B" : "A";
    await writeFile(path, text.slice(0, at) + other + text.slice(at + 1));
    await expect(createNodeKeyFile(path).unlock("one"), `at ${at}`).rejects.toThrow(path);
  }
});
