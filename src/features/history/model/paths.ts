/** Reduces the URI of a request to a path that similar requests share. */
import { pathLengthMax } from "./limits.ts";

const segmentsMax = 6;
/** A number or a date, a hash or a UUID, a mail address, or a token. */
const idPattern = /^[\d.-]*\d$|^(?=.*\d)[\da-f-]{8,}$|@|%40|^(?=.*\d.*\d)[\w=%.-]{20,}$/i;
/** The patterns see no more than this, so that their work is bounded. */
const segmentLengthMax = 64;

export function generalizePath(uri: string): string {
  const [path = ""] = uri.split(/[?#;]/, 1);
  const segments = path.split("/", segmentsMax + 2).slice(1);
  const isId = (text: string) => text.length > segmentLengthMax || idPattern.test(text);
  const general = segments.map((text, index) => (index === segmentsMax || isId(text) ? "*" : text));
  const text = `/${general.join("/")}`;
  return text.length > pathLengthMax ? `${text.slice(0, pathLengthMax - 1)}*` : text;
}
