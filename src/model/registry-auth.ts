/** Parses the X-Registry-Auth header, in which Docker clients send registry credentials. */
import type { RegistryCredentials } from "./registry.ts";

/**
 * Returns the credentials in the header. As in Docker, an empty or malformed header means no
 * credentials (null).
 */
export function readRegistryAuth(text: string | null): RegistryCredentials | null {
  if (text === null || text === "") return null;
  let json: unknown;
  try {
    // Node.js decodes both standard and URL-safe base64.
    json = JSON.parse(Buffer.from(text, "base64").toString("utf8"));
  } catch {
    return null;
  }
  return readCredentials(json);
}

/**
 * Returns the credentials in Docker's AuthConfig, or null if it has neither a user name nor a
 * token.
 */
export function readCredentials(json: unknown): RegistryCredentials | null {
  if (typeof json !== "object" || json === null) return null;
  const fields = new Map(
    Object.entries(json).map(([name, value]) => [name.toLowerCase(), value as unknown]),
  );
  const stringField = (name: string) => {
    const value = fields.get(name);
    return typeof value === "string" ? value : "";
  };
  const credentials = {
    username: stringField("username"),
    password: stringField("password"),
    identityToken: stringField("identitytoken"),
    registryToken: stringField("registrytoken"),
    serverAddress: stringField("serveraddress"),
  };
  return credentials.username || credentials.identityToken || credentials.registryToken
    ? credentials
    : null;
}
