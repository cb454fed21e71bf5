/** Serializes plain values as block-style YAML that YAML 1.1 and 1.2 parsers read alike. */

/** Returns the lines of a mapping or a list. */
export function formatYamlLines(value: object): string[] {
  const entries: [string, unknown][] = Array.isArray(value)
    ? value.map((item) => ["-", item])
    : Object.entries(value).map(([key, item]) => [`${formatString(key)}:`, item]);
  return entries.flatMap(([prefix, item]) => {
    if (typeof item === "string") return `${prefix} ${formatString(item)}`;
    if (typeof item === "bigint") return `${prefix} ${item}`;
    if (typeof item !== "object" || item === null || Object.keys(item).length === 0) {
      return `${prefix} ${JSON.stringify(item)}`;
    }
    const lines = formatYamlLines(item).map((line) => `  ${line}`);
    return prefix === "-" ? [`-${lines[0]?.slice(1)}`, ...lines.slice(1)] : [prefix, ...lines];
  });
}

/** Quotes every string that a parser could read as another type or as syntax. */
function formatString(text: string): string {
  const isPlain =
    /^[a-z/][\w./@:=-]*$/i.test(text) &&
    !text.endsWith(":") &&
    !/^(y|n|yes|no|on|off|true|false|null)$/i.test(text);
  if (isPlain) return text;
  // YAML does not allow these characters literally, or treats them as line breaks.
  return JSON.stringify(text).replace(
    /[\u007f-\u009f\u2028\u2029\ufeff\ufffe\uffff]/g,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
}
