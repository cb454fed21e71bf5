import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { createRemoteJWKSet, customFetch, decodeJwt, decodeProtectedHeader, jwtVerify } from "jose";
import { afterAll, beforeAll, expect, test } from "vitest";
import { type GitHubTokens, startGitHubTokens } from "./github-tokens.ts";
import { createFetch } from "./test-ca.ts";

let github: GitHubTokens;
let folder: string;
beforeAll(async () => {
  github = await startGitHubTokens();
  folder = await mkdtemp(join(tmpdir(), "shoal-github-"));
  await writeFile(join(folder, "ca.pem"), github.caPem);
});
afterAll(async () => {
  await github.stop();
  await rm(folder, { recursive: true });
});

/** Runs GitHub's own client in a process that has only the variables of the job. */
async function getIdToken(job: Record<string, string>, audience: string): Promise<string> {
  const script = `import { getIDToken } from "@actions/core";
    process.stdout.write(await getIDToken(process.argv[1]));`;
  const env = { ...job, NODE_EXTRA_CA_CERTS: join(folder, "ca.pem") };
  const args = ["--input-type=module", "--eval", script, audience];
  const { stdout } = await promisify(execFile)(process.execPath, args, { env });
  return stdout.split("\n").at(-1) ?? "";
}

async function verify(token: string, audience: string) {
  const fetch = createFetch(github.caPem);
  const response = await fetch(`${github.url}/.well-known/openid-configuration`);
  const discovery = (await response.json()) as { jwks_uri: string; claims_supported: string[] };
  const keys = createRemoteJWKSet(new URL(discovery.jwks_uri), { [customFetch]: fetch });
  const { payload } = await jwtVerify(token, keys, { issuer: github.url, audience });
  expect(discovery.claims_supported).toEqual(expect.arrayContaining(Object.keys(payload)));
  return payload;
}

test("@actions/core gets a token for its audience, with the claims of its job", async () => {
  const token = await getIdToken(github.createJob({ ref: "refs/pull/3/merge" }), "shoal:a&b");
  const claims = { repository_id: "42", ref: "refs/pull/3/merge" };
  expect(await verify(token, "shoal:a&b")).toMatchObject(claims);
  expect(github.audiences).toEqual(["shoal:a&b"]);
});

test("a request without the token of a job is refused", async () => {
  const job = { ...github.createJob(), ACTIONS_ID_TOKEN_REQUEST_TOKEN: "another" };
  await expect(getIdToken(job, "shoal")).rejects.toThrow("401");
});

test("after a rotation, only new tokens are valid", async () => {
  const old = github.sign({ aud: "shoal" });
  await github.rotateKey();
  await expect(verify(old, "shoal")).rejects.toMatchObject({ code: "ERR_JWKS_NO_MATCHING_KEY" });
  expect(await verify(github.sign({ aud: "shoal" }), "shoal")).toMatchObject({ aud: "shoal" });
});

test.each(["none", "HS256"])("a test chooses the claims and the algorithm %s", async (alg) => {
  const token = github.sign({ aud: "shoal", jti: undefined }, { alg });
  expect(decodeProtectedHeader(token).alg).toBe(alg);
  expect(decodeJwt(token)).not.toHaveProperty("jti");
  await expect(verify(token, "shoal")).rejects.toMatchObject({ code: "ERR_JOSE_NOT_SUPPORTED" });
});
