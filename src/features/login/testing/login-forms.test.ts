/** Signs in at both providers through their forms in Chromium, with `openid-client` as the client. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from "vitest";
import { Browser } from "../../../../cluster-tests/lib/browser.ts";
import { hasBrowser } from "../../../../cluster-tests/lib/dashboard-page.ts";
import { runCodeFlow } from "./code-flow.ts";
import { hasGlewlwyd, startGlewlwyd } from "./glewlwyd.ts";
import { startNodeProvider } from "./node-provider.ts";
import { type AccountName, accounts, type ProviderOptions, type TestProvider } from "./provider.ts";
import { type HttpsServer, serveHttps } from "./test-ca.ts";

describe.skipIf(!hasBrowser)("in a browser", { timeout: 120_000 }, () => {
  let browser: Browser;
  let application: HttpsServer;
  beforeAll(async () => {
    application = await serveHttps("127.0.0.1", (_, response) => response.end("Welcome"));
    browser = await Browser.open([
      "chromium",
      "--ignore-certificate-errors",
      "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ]);
  });
  afterAll(async () => {
    await browser.close();
    await application.stop();
  });

  async function checkProvider(start: (options: ProviderOptions) => Promise<TestProvider>) {
    const redirectUri = `${application.url}/callback`;
    const provider = await start({ redirectUris: [redirectUri] });
    onTestFinished(provider.stop);
    const signIn = (account: AccountName) =>
      runCodeFlow(provider, redirectUri, async (url) => {
        await browser.goto(url.href);
        await provider.signIn(browser, account);
        return new URL(await browser.evaluate("location.href"));
      });
    const first = await signIn("ann");
    expect(first.userInfo).toMatchObject(accounts.ann);
    expect((await signIn("eve")).userInfo).toMatchObject(accounts.eve);
    await provider.rotateKey();
    const second = await signIn("ann");
    expect(second.userInfo).toEqual(first.userInfo);
    expect(second.keyId).not.toBe(first.keyId);
    // A page that loads anything from another host would report this error.
    expect(browser.troubles.join()).not.toContain("ERR_NAME_NOT_RESOLVED");
    await provider.stop();
    await expect(signIn("ann")).rejects.toMatchObject({ cause: { code: "ECONNREFUSED" } });
  }

  test("oidc-provider signs people in, also with a new key", () =>
    checkProvider(startNodeProvider));

  test.skipIf(!hasGlewlwyd)("Glewlwyd signs people in, also with a new key", () =>
    checkProvider(startGlewlwyd),
  );
});
