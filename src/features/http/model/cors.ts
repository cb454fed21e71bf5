/** What the CORS headers in `shoal.http.response-headers` mean to the proxy. */
import { quote, Violation } from "./list-parser.ts";

export const originHeader = "access-control-allow-origin";

type Headers = readonly { readonly name: string; readonly value: string }[];

/** Returns why browsers would refuse every response with these headers, or null. */
export function findCorsViolation(headers: Headers): Violation | null {
  const [first, second] = headers.filter(({ name }) => name === originHeader);
  if (first === undefined) return null;
  if (second !== undefined) {
    return new Violation(
      "Access-Control-Allow-Origin has two lines; separate the origins with commas",
    );
  }
  const hasCredentials = headers.some(
    ({ name, value }) => name === "access-control-allow-credentials" && value === "true",
  );
  return first.value === "*" && hasCredentials
    ? new Violation("browsers send no credentials to the origin *; list the origins")
    : findOriginViolation(first.value);
}

/** Browsers accept only one origin, so the proxy answers a list with the entry that the request has. */
function findOriginViolation(value: string): Violation | null {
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
export function answersPreflights(headers: Headers = []): boolean {
  return headers.some(
    ({ name, value }) => /^access-control-allow-(methods|headers)$/.test(name) && value !== "",
  );
}
