/**
 * Creates an empty restic repository whose key is cheap to derive. With the key from `restic init`,
 * every command spends half a second on that. SHOAL_TEST_RESTIC selects another restic program.
 */
import { createHash } from "node:crypto";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

export const resticProgram: string = process.env["SHOAL_TEST_RESTIC"] ?? "restic";
export const testPassword = "correct horse";

const config =
  "BQ/WiaGjqupZ6aoBRKt3YYRxo3ziMDjiBlIjc+xPFuEKC+qmTf5oAEm1VIWCONdtQNdmKWEnomiccEdVqkrmcrn3oJzgPUYIZ/yUXrgEJX7Mi3XCa+IRCKaBU6UGPa6nVr7AqitD0aS2YbSiYlk/FICCDbwad6Ee0jZQXlbdglkTfz22q1pU82kCIoei9XQEhRed2p24YjlHFkA=";
const key = JSON.stringify({
  kdf: "scrypt",
  N: 128,
  r: 1,
  p: 1,
  salt: "6ZKawI7RtNM51Ev8p7MKo8BMadfOZu+/cKvEeiryxYE2ko5YZyEgQW1yob1j7P2coLchIwQe/efZ403xU/ZzmA==",
  data: "vpIdXHQLfHNDacl5aEcrZhfgDUnazFNnPIk+RRJRSW7/AUD/4FGWPlFVQ04GGbjq0eOYw/8j7j1Obkf7RjVl4nXRX6LDPrXKAlRYnnpCt75CCoTWTF8HkM5gCKP5jGZQKEXkqN/lxeG7P+xcOFXA8pLcSW+28NgTJvKc+xT0t2S3E5deg4NcqiJyHXWrrdTxI/+R0t3KqdVe+ivacj2NOA==",
});

export function createTestRepository(path: string): void {
  for (const name of ["data", "index", "keys", "locks", "snapshots"]) {
    mkdirSync(join(path, name), { recursive: true });
  }
  writeFileSync(join(path, "config"), Buffer.from(config, "base64"));
  writeFileSync(join(path, "keys", createHash("sha256").update(key).digest("hex")), key);
}
