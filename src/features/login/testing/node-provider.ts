/** Runs `oidc-provider`, a certified OpenID Connect provider, in the test's process. */
import { randomUUID } from "node:crypto";
import type { IncomingMessage, RequestListener, ServerResponse } from "node:http";
import { text } from "node:stream/consumers";
import { Provider } from "oidc-provider";
import {
  type AccountName,
  accounts,
  client,
  createSigningKey,
  hasLeft,
  type ProviderOptions,
  password,
  type TestProvider,
} from "./provider.ts";
import { createFetch, serveHttps, withCookieJar } from "./test-ca.ts";

const redirectsMax = 10;
const lifetimeSeconds = 3600;
/** The package's own pages load fonts from the internet. */
const form = `<!doctype html><title>Test provider</title><link rel="icon" href="data:,">
<form method="post"><input name="username"><input name="password" type="password">
<button>Sign in</button> <button name="cancel" value="yes">Cancel</button></form>`;

export interface NodeProviderOptions extends ProviderOptions {
  /**
   * By default, only the UserInfo endpoint returns the claims of the scopes, as section 5.4 of
   * OpenID Connect Core specifies. Many providers also put them in the ID token.
   */
  readonly hasClaimsInIdToken?: boolean;
}

export interface NodeProvider extends TestProvider {
  /**
   * Follows an authorization URL without a browser, and returns the URL to which the provider
   * redirects in the end. Without an account, it cancels the login.
   */
  signInOverHttp(authorizationUrl: string | URL, account: AccountName | null): Promise<URL>;
}

export async function startNodeProvider(options: NodeProviderOptions): Promise<NodeProvider> {
  let listener: RequestListener;
  const server = await serveHttps(options.address ?? "127.0.0.1", (request, response) =>
    listener(request, response),
  );
  const { url, caPem } = server;
  // A provider's keys are fixed, so a rotation replaces the provider and keeps its state.
  const state = { adapter: createStorage(), cookies: { keys: [randomUUID()] } };
  const rotateKey = async () => {
    listener = createListener(new Provider(url, { ...configure(options), ...state }));
  };
  await rotateKey();
  return {
    ...server,
    rotateKey,
    async signIn(browser, account) {
      await browser.fill("username", account);
      await browser.fill("password", password);
      await browser.click("Sign in");
      await browser.until(hasLeft(url));
      await browser.deleteCookie("_session", url);
    },
    async signInOverHttp(authorizationUrl, account) {
      const fetch = withCookieJar(createFetch(caPem));
      const fields = account === null ? { cancel: "yes" } : { username: account, password };
      let next = new URL(authorizationUrl);
      for (let count = 0; count < redirectsMax; count++) {
        if (next.origin !== url) return next;
        const post = { method: "POST", body: new URLSearchParams(fields) };
        const response = await fetch(next, isForm(next.pathname) ? post : {});
        const [location, body] = [response.headers.get("location"), await response.text()];
        if (location === null) throw new Error(`${next} answered ${response.status}: ${body}`);
        next = new URL(location, next);
      }
      throw new Error(`${authorizationUrl} redirects more than ${redirectsMax} times.`);
    },
  };
}

const isForm = (path: string) => path.startsWith("/interaction/");

function configure({ redirectUris, hasClaimsInIdToken = false }: NodeProviderOptions): object {
  const models = ["AccessToken", "Grant", "IdToken", "Interaction", "Session"];
  return {
    clients: [{ client_id: client.id, client_secret: client.secret, redirect_uris: redirectUris }],
    jwks: { keys: [createSigningKey()] },
    claims: { openid: ["sub"], email: ["email", "email_verified"], groups: ["groups"] },
    conformIdTokenClaims: !hasClaimsInIdToken,
    pkce: { required: () => true },
    features: { devInteractions: { enabled: false }, rpInitiatedLogout: { enabled: false } },
    ttl: Object.fromEntries(models.map((model) => [model, lifetimeSeconds])),
    clientBasedCORS: () => false,
    findAccount: (_: unknown, sub: AccountName) => ({
      accountId: sub,
      claims: () => ({ sub, ...accounts[sub] }),
    }),
    renderError: (context: { body: object }, error: object) => {
      context.body = error;
    },
  };
}

function createListener(provider: Provider): RequestListener {
  const callback = provider.callback();
  return (request, response) => {
    if (!isForm(request.url ?? "")) return callback(request, response);
    serveForm(provider, request, response).catch((error) =>
      response.writeHead(400, { "content-type": "text/plain" }).end(String(error)),
    );
  };
}

/** Shows the form until it has the right password. The account then consents to all scopes. */
async function serveForm(provider: Provider, request: IncomingMessage, response: ServerResponse) {
  const { params } = await provider.interactionDetails(request, response);
  const fields = new URLSearchParams(await text(request));
  if (fields.has("cancel")) {
    return provider.interactionFinished(request, response, { error: "access_denied" });
  }
  const accountId = fields.get("username") ?? "";
  if (!Object.hasOwn(accounts, accountId) || fields.get("password") !== password) {
    return void response.writeHead(200, { "content-type": "text/html" }).end(form);
  }
  const grant = new provider.Grant({ accountId, clientId: client.id });
  grant.addOIDCScope(params.scope);
  const result = { login: { accountId }, consent: { grantId: await grant.save() } };
  return provider.interactionFinished(request, response, result);
}

/** Returns an adapter that keeps sessions, codes and tokens in memory. */
function createStorage(): (model: string) => object {
  const rows = new Map<string, { uid?: string; grantId?: string; consumed?: number }>();
  return (model) => ({
    upsert: async (id: string, row: object) => void rows.set(`${model}:${id}`, row),
    find: async (id: string) => rows.get(`${model}:${id}`),
    findByUid: async (uid: string) =>
      [...rows].find(([key, row]) => key.startsWith(`${model}:`) && row.uid === uid)?.[1],
    consume: async (id: string) => {
      const consumed = Math.floor(Date.now() / 1000);
      rows.set(`${model}:${id}`, { ...rows.get(`${model}:${id}`), consumed });
    },
    destroy: async (id: string) => void rows.delete(`${model}:${id}`),
    revokeByGrantId: async (grantId: string) => {
      for (const [key, row] of rows) if (row.grantId === grantId) rows.delete(key);
    },
  });
}
