import { expect, onTestFinished, test } from "vitest";
import { runCodeFlow } from "./code-flow.ts";
import { startNodeProvider } from "./node-provider.ts";
import { type AccountName, accounts } from "./provider.ts";

const redirectUri = "https://dashboard.test/login/callback";

async function start(hasClaimsInIdToken = false) {
  const provider = await startNodeProvider({ redirectUris: [redirectUri], hasClaimsInIdToken });
  onTestFinished(provider.stop);
  const signIn = (account: AccountName | null) =>
    runCodeFlow(provider, redirectUri, (url) => provider.signInOverHttp(url, account));
  return { provider, signIn };
}

test("the claims are at the UserInfo endpoint, and on request also in the ID token", async () => {
  const { idToken, userInfo } = await (await start()).signIn("ann");
  expect(userInfo).toEqual({ sub: "ann", ...accounts.ann });
  expect(idToken).not.toHaveProperty("groups");
  expect((await (await start(true)).signIn("eve")).idToken).toMatchObject(accounts.eve);
});

test("a login continues through a rotation of the key", async () => {
  const { provider, signIn } = await start();
  const before = await signIn("ann");
  const after = await runCodeFlow(provider, redirectUri, async (url) => {
    const callback = await provider.signInOverHttp(url, "bob");
    await provider.rotateKey();
    return callback;
  });
  expect(after.userInfo).toMatchObject(accounts.bob);
  expect(after.keyId).not.toBe(before.keyId);
});

test("a login fails if it is canceled, returns elsewhere, or the provider has stopped", async () => {
  const { provider, signIn } = await start();
  await expect(signIn(null)).rejects.toMatchObject({ error: "access_denied" });
  await expect(
    runCodeFlow(provider, "https://other.test/", (url) => provider.signInOverHttp(url, "ann")),
  ).rejects.toThrow("invalid_redirect_uri");
  await provider.stop();
  await expect(signIn("ann")).rejects.toMatchObject({ cause: { code: "ECONNREFUSED" } });
});
