/**
 * Represents request fields as flat paths, and builds requests from them. A path is `?name` for a
 * query parameter, `header:Name` for a header, `body` for a non-JSON body, or a JSON path in which
 * `[]` is the first item of a list and `*` is an entry of a map.
 */

export type Fields = Readonly<Record<string, unknown>>;

export interface Request {
  /** The query string with its leading `?`, or an empty string. */
  readonly query: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: unknown;
}

/** Returns the fields with a prefix in front of each path. */
export function under(prefix: string, fields: Fields): Fields {
  return Object.fromEntries(Object.entries(fields).map(([path, value]) => [prefix + path, value]));
}

/** Builds a request. `mapKeys` maps the name of each map to the key that replaces `*`. */
export function requestOf(fields: Fields, mapKeys: Readonly<Record<string, string>>): Request {
  const query = new URLSearchParams();
  const headers: Record<string, string> = {};
  const root: Record<string, unknown> = {};
  for (const [path, value] of Object.entries(fields)) {
    if (value === undefined) continue;
    const text = typeof value === "string" ? value : JSON.stringify(value);
    if (path.startsWith("?")) query.set(path.slice(1), text);
    else if (path.startsWith("header:")) headers[path.slice("header:".length)] = text;
    else {
      const steps = path === "body" ? [] : path.replaceAll("[]", ".0").split(".");
      let [parent, key] = [root, "body"];
      for (const step of steps) {
        parent[key] ??= step === "0" ? [] : {};
        [parent, key] = [parent[key] as typeof root, step === "*" ? (mapKeys[key] ?? step) : step];
      }
      parent[key] = structuredClone(value);
    }
  }
  return { query: query.size === 0 ? "" : `?${query}`, headers, body: root["body"] };
}
