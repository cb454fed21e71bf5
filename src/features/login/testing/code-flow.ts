/** The authorization code flow with PKCE as `openid-client` performs it, to check a provider alone. */
import { decodeProtectedHeader } from "jose";
import * as oidc from "openid-client";
import { client, scopes, type TestProvider } from "./provider.ts";
import { createFetch } from "./test-ca.ts";

export interface Login {
  readonly keyId: string | undefined;
  readonly idToken: object;
  readonly userInfo: object;
}

/** `authorize` takes the authorization URL, and returns the URL to which the provider redirected. */
export async function runCodeFlow(
  { url, caPem }: TestProvider,
  redirectUri: string,
  authorize: (authorizationUrl: URL) => Promise<URL>,
): Promise<Login> {
  // Glewlwyd does not decode a secret in the Basic scheme, in which openid-client escapes hyphens.
  const authentication = oidc.ClientSecretPost(client.secret);
  const configuration = await oidc.discovery(new URL(url), client.id, {}, authentication, {
    [oidc.customFetch]: createFetch(caPem),
    execute: [oidc.enableNonRepudiationChecks],
  });
  const checks = {
    pkceCodeVerifier: oidc.randomPKCECodeVerifier(),
    expectedState: oidc.randomState(),
    expectedNonce: oidc.randomNonce(),
  };
  const callback = await authorize(
    oidc.buildAuthorizationUrl(configuration, {
      redirect_uri: redirectUri,
      scope: scopes.join(" "),
      code_challenge: await oidc.calculatePKCECodeChallenge(checks.pkceCodeVerifier),
      code_challenge_method: "S256",
      state: checks.expectedState,
      nonce: checks.expectedNonce,
    }),
  );
  const tokens = await oidc.authorizationCodeGrant(configuration, callback, checks);
  const idToken = tokens.claims() ?? { sub: "" };
  const userInfo = await oidc.fetchUserInfo(configuration, tokens.access_token, idToken.sub);
  return { keyId: decodeProtectedHeader(tokens.id_token ?? "").kid, idToken, userInfo };
}
