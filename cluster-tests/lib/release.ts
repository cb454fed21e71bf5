/** Builds the files of a release as `script/release` does, signed with a key that is then discarded. */
import { existsSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { join } from "node:path";
import { buildMsMax, buildOnce } from "./build-once.ts";
import { checkout, must } from "./command.ts";

/** The address at which the first of a set of lone nodes serves a release. */
export const releaseUrl = "http://10.199.0.1:8000";

/** The tests also run on a host that lacks the Node.js of the packages, and they prefer speed to size. */
export const packageSettings: Readonly<Record<string, string>> = {
  SHOAL_ANY_NODE: "1",
  SHOAL_COMPRESSION_LEVEL: "1",
};

/** Builds every package for which this host has the programs. */
export async function buildPackages(directory: string, url: string = releaseUrl): Promise<void> {
  const flags = existsSync("/usr/bin/rpmbuild") ? ["--all"] : [];
  const options = { env: { ...packageSettings, SHOAL_RELEASE_URL: url }, timeoutMs: buildMsMax };
  await buildOnce(`packages ${url}`, directory, (into) =>
    must(join(checkout, "script/package"), [...flags, into], options),
  );
}

export async function buildRelease(directory: string, url: string): Promise<void> {
  const GNUPGHOME = await mkdtemp("/var/tmp/shoal-key-");
  const options = { env: { GNUPGHOME }, timeoutMs: buildMsMax };
  const key = "releaser@example.com";
  try {
    await buildPackages(directory, url);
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
