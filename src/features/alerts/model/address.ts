/** Checks the URL of a receiver. No error repeats the URL, because it is a secret. */
import { failure } from "../../../lib/errors.ts";
import { urlLengthMax } from "./limits.ts";
import type { ReceiverFormat } from "./status.ts";

export const forbiddenAddressText = "alerts are not sent to link-local or metadata addresses";

/** IPv4 addresses are also matched in their IPv6 form. */
const forbiddenAddresses =
  /^((::ffff:)?(169\.254\.\d+\.\d+|100\.100\.100\.200)|::ffff:(a9fe:\w+|6464:64c8)|fe[89ab]\w:.*|fd00:ec2::254)$/i;

/** `address` must be in the canonical form that URL and the resolver return. */
export function isForbiddenAddress(address: string): boolean {
  return forbiddenAddresses.test(address);
}

export function getHostname(url: URL): string {
  return url.hostname.replace(/^\[|\]$/g, "");
}

/** Throws ShoalError("invalid") with the reason unless the format can use the URL. */
export function parseReceiverUrl(text: string, format: ReceiverFormat): URL {
  const refuse = (reason: string) => failure("invalid", reason);
  const trimmed = text.trim();
  if (trimmed.length > urlLengthMax) {
    throw refuse(`the URL is longer than ${urlLengthMax} characters`);
  }
  const isMail = format === "mail";
  const example = isMail ? "smtp://USER:PASSWORD@HOST:587" : "https://HOST/PATH";
  const scheme = isMail ? /^smtps?:\/\//i : /^https?:\/\//i;
  const url = URL.canParse(trimmed) ? new URL(trimmed) : null;
  if (!isMail && /^smtps?:/i.test(trimmed))
    throw refuse("the URL of a mail server needs --format mail");
  if (url === null || url.hostname === "" || !scheme.test(trimmed) || /\s/.test(trimmed)) {
    throw refuse(`the format ${format} needs one URL of the form ${example}, and nothing else`);
  }
  if (isForbiddenAddress(getHostname(url))) throw refuse(forbiddenAddressText);
  const hasRest = !["", "/"].includes(url.pathname) || url.hash !== "";
  if (isMail && (hasRest || !["", "?tls=off"].includes(url.search))) {
    throw refuse(
      "the only option of a mail URL is ?tls=off; percent-encode the characters /, ?, # and % in a password",
    );
  }
  if (isMail && url.protocol === "smtps:" && url.search !== "") {
    throw refuse("smtps:// always uses TLS; use smtp:// with ?tls=off");
  }
  if (format === "ntfy" && url.pathname === "/") {
    throw refuse("the format ntfy needs the URL of a topic, such as https://HOST/TOPIC");
  }
  readCredentials(url);
  return url;
}

/** Returns null if the URL has none. */
export function readCredentials({
  username,
  password,
}: URL): { readonly user: string; readonly pass: string } | null {
  if (username === "" && password === "") return null;
  try {
    return { user: decodeURIComponent(username), pass: decodeURIComponent(password) };
  } catch {
    throw failure("invalid", "write the character % in the URL's user name or password as %25");
  }
}
