/** The person or the pipeline behind a login. The dashboard's page also loads this file. */

export interface Identity {
  /** The issuer's name in the swarm. */
  readonly issuer: string;
  readonly subject: string;
  /** A verified email address, a repository or a user name, and otherwise the subject. */
  readonly name: string;
}

export interface IdentityJson {
  readonly Issuer: string;
  readonly Subject: string;
  readonly Name: string;
}

export function writeIdentity({ issuer, subject, name }: Identity): IdentityJson {
  return { Issuer: issuer, Subject: subject, Name: name };
}

/** Returns a text such as `developers (ana@example.com)`. */
export function formatUser(user: string, identity: IdentityJson | undefined): string {
  return identity === undefined ? user : `${user} (${identity.Name})`;
}
