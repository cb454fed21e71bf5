/** An issuer in the API. An empty text means that a value is not set. */

export const issuersPath = "/shoal/v1/issuers";

export interface IssuerSpecJson {
  readonly Name: string;
  readonly URL: string;
  readonly ClientID: string;
  /** The name of the secret that holds the client secret. */
  readonly Secret: string;
  readonly Scopes: readonly string[];
  readonly CA: string;
}

export interface IssuerJson {
  readonly ID: string;
  readonly Version: { readonly Index: number };
  readonly Spec: IssuerSpecJson;
  /** The claims of its tokens. The list is empty unless the provider is known to announce all of them. */
  readonly Claims: readonly string[];
  /** The users and the services that have a rule for the issuer. */
  readonly Users: readonly string[];
  readonly Services: readonly string[];
  /** The value that the claim `aud` must have. */
  readonly Audience: string;
  /** The value for `shoal login --ca`. */
  readonly CAFingerprint: string;
  readonly RedirectURI: string;
}
