/** Accepts parameters in a form body, as `curl -d t=5` sends them and Go's `ParseForm` reads them. */
import type { IncomingMessage } from "node:http";
import { headerBytesMax } from "./limits.ts";
import { read } from "./upgrade-body.ts";

/** Returns true if the headers announce a form that is no larger than a query string can be. */
export function hasFormBody({ method, headers }: IncomingMessage): boolean {
  const length = Number(headers["content-length"] ?? 0);
  const isForm = /^application\/x-www-form-urlencoded\b/i.test(headers["content-type"] ?? "");
  return method === "POST" && isForm && length > 0 && length <= headerBytesMax;
}

/**
 * Moves the parameters of the body in front of those of the URL. Any other body is left to the
 * handler, because curl also labels an archive as a form.
 */
export async function moveFormToQuery(request: IncomingMessage): Promise<void> {
  const body = await read(request, Number(request.headers["content-length"]));
  if (body === null) return;
  const form = body.toString("utf8");
  request.unshift(body);
  if (!/^[\w.-]+=\P{Cc}*$/u.test(form)) return;
  const [path, query] = (request.url ?? "/").split(/\?(.*)/s);
  request.url = `${path}?${new URLSearchParams(form)}${query ? `&${query}` : ""}`;
}
