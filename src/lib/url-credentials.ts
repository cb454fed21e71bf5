/** Keeps the credentials of URLs out of errors, logs and API responses. */

/** Replaces the user name and password of a URL as dockerd does. It also accepts text that is not a valid URL. */
export function maskCredentials(url: string): string {
  const start = /^[A-Za-z][A-Za-z0-9+.-]*:\/\//.exec(url)?.[0].length ?? 0;
  // In a valid URL, an "@" after the host belongs to the path. In any other text, it may end a password.
  const slash = start > 0 && URL.canParse(url) ? url.indexOf("/", start) : -1;
  const end = url.lastIndexOf("@", slash === -1 ? url.length : slash);
  return end < start ? url : `${url.slice(0, start)}xxxxx:xxxxx${url.slice(end)}`;
}
