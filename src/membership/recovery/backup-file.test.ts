/**
 * Tests that a backup is restored byte for byte, or fails with a specific error if its file is
 * truncated, modified or not a backup.
 */
import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";
import { isEncryptedBackup, packBackup, unpackBackup } from "./backup-file.ts";

const content = new Uint8Array(randomBytes(3_000));

test.each([null, "correct horse"])(
  "with passphrase %s, the content is restored",
  async (passphrase) => {
    const file = await packBackup(content, passphrase);
    expect(isEncryptedBackup(file, "f")).toBe(passphrase !== null);
    expect(new Uint8Array(await unpackBackup(file, "f", passphrase))).toEqual(content);
  },
);

test("each kind of damage has its own error", async () => {
  const file = Buffer.from(await packBackup(content, null));
  const sealed = await packBackup(content, "right");
  const flipped = Buffer.from(file);
  flipped[1_000] = (flipped[1_000] ?? 0) ^ 1;
  const later = Buffer.from(file.toString("latin1").replace("format 1\n", "format 2\n"), "latin1");
  const cases: readonly (readonly [Uint8Array, string | null, string])[] = [
    [new Uint8Array(), null, "it is not a swarm backup"],
    [Buffer.from("PK\x03\x04"), null, "it is not a swarm backup"],
    [later, null, "it has format 2, and this release reads 1"],
    [file.subarray(0, 30), null, "its beginning is cut off or changed"],
    [file.subarray(0, 2_000), null, `it is cut off: it has 2000 of ${file.length} bytes`],
    [file.subarray(0, -1), null, "it is cut off"],
    [flipped, null, "it was changed: its checksum does not match"],
    [Buffer.concat([file, Buffer.from("\n")]), null, "it was changed"],
    [sealed, null, "it is encrypted: give its passphrase with --passphrase-file"],
    [sealed, "wrong", "the passphrase is incorrect"],
  ];
  for (const [bytes, passphrase, words] of cases) {
    await expect(unpackBackup(bytes, "my.backup", passphrase)).rejects.toThrow(
      `reading the backup my.backup: ${words}`,
    );
  }
});
