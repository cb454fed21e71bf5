/** Builds the files of a release as `script/release` does, signed with a key that is then discarded. */
import { mkdtemp, rm } from "node:fs/promises";
import { join } from "node:path";
import { checkout, must } from "./command.ts";

const buildMsMax = 900_000;

/** The tests also run on a host that lacks the Node.js of the packages, and they prefer speed to size. */
export const packageSettings: Readonly<Record<string, string>> = {
  SHOAL_ANY_NODE: "1",
  SHOAL_COMPRESSION_LEVEL: "1",
};

export async function buildRelease(directory: string, url: string): Promise<void> {
  const GNUPGHOME = await mkdtemp("/var/tmp/shoal-key-");
  const env = { ...packageSettings, GNUPGHOME, SHOAL_RELEASE_URL: url };
  const options = { env, timeoutMs: buildMsMax };
  const key = "releaser@example.com";
  try {
    await must(join(checkout, "script/package"), ["--all", directory], options);
    await must(
      "gpg",
      ["--batch", "--passphrase", "", "--quick-generate-key", key, "rsa2048", "sign"],
      options,
    );
    await must(
      join(checkout, "script/repository"),
      ["--key", key, "--url", url, directory],
      options,
    );
  } finally {
    await must("gpgconf", ["--kill", "all"], options);
    await rm(GNUPGHOME, { recursive: true, force: true });
  }
}
