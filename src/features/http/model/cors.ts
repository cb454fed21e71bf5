/** What the CORS headers in `shoal.http.response-headers` mean to the proxy. */
import { quote, Violation } from "./list-parser.ts";

export const originHeader = "access-control-allow-origin";

/** Browsers accept only one origin, so the proxy answers a list with the entry that the request has. */
export function findOriginViolation(value: string): Violation | null {
  const pattern = /^[a-z][a-z0-9+.-]*:\/\/(\*\.)?[a-z0-9.-]+(:\d+)?$/;
  const invalid = ["", "*"].includes(value)
    ? undefined
    : value.split(/ *, */).find((origin) => !pattern.test(origin));
  return invalid === undefined
    ? null
    : new Violation(
        `${quote(invalid)} is no origin in lower case and without a path, such as https://*.example.com`,
      );
}

/** Returns true if the headers describe the answer to a preflight request, which the proxy then gives. */
export function answersPreflights(
  headers: readonly { name: string; value: string }[] = [],
): boolean {
  return headers.some(
    ({ name, value }) => /^access-control-allow-(methods|headers)$/.test(name) && value !== "",
  );
}
