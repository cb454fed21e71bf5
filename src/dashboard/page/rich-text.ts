/** Renders a message with its commands as code, and with the names of known objects as links. */
import { type ComponentChild, h } from "preact";

/** The targets of links, by the name that stands for each. */
export type Links = ReadonlyMap<string, string>;

const commandPattern = /`([^`]+)`|"((?:shoal|docker) [^"]+)"/;
const namePattern = /([Rr]evision \d+(?: of (?:stack|service) [\w.-]*\w)?|\w[\w./-]*\w)/;

export function richText(text: string, links?: Links): ComponentChild {
  const parts: readonly (string | undefined)[] = text.split(commandPattern);
  return parts.map((part, index) => {
    if (!part) return null;
    if (index % 3 !== 0) return h("code", null, part);
    return links === undefined ? part : linkNames(part, links);
  });
}

function linkNames(text: string, links: Links): ComponentChild {
  return text.split(namePattern).map((part) => {
    const href = links.get(part);
    return href === undefined ? part : h("a", { href }, part);
  });
}
