/** Renders a message for each kind of receiver. Names and errors stay text in all of them. */
import type { AlertMessage, MessageEntry } from "./alert.ts";
import { formatDown } from "./down.ts";

export interface HttpContent {
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
}

/** Discord accepts 2,000 characters, and ntfy turns more than 4,096 bytes into an attachment. */
const chatBytesMax = 1_900;
const ntfyBytesMax = 4_000;
const mailBytesMax = 200_000;
/** The room for the line that counts the omitted alerts. */
const footerBytes = 80;
const shownServicesMax = 10;
const zeroWidthSpace = "\u200b";

const isResolved = ({ State }: MessageEntry) => State === "resolved";

function formatHeadline(entry: MessageEntry): string {
  if (isResolved(entry)) return `RESOLVED: ${entry.Summary}`;
  return `${entry.Severity.toUpperCase()}${entry.IsReminder ? " (still open)" : ""}: ${entry.Summary}`;
}

/** Returns one line for the whole message. */
export function formatSubject({ kind, entries }: AlertMessage, title: string): string {
  const [first] = entries;
  if (kind !== "alerts" || first === undefined) return `[${title}] Test message`;
  const more = entries.length > 1 ? ` (and ${entries.length - 1} more)` : "";
  return `[${title}] ${formatHeadline(first)}${more}`;
}

function formatEntry(entry: MessageEntry): string {
  const { Cause, Advice, Services, Down = [], StartedAt } = entry;
  const others = Services.filter((name) => !Down.some(({ Service }) => Service === name));
  const omitted = others.length - shownServicesMax;
  const names = others.slice(0, shownServicesMax).join(", ");
  const [down, label] = [
    formatDown(Down, shownServicesMax),
    Down.length > 0 ? "Other services" : "Services",
  ];
  const since = `${StartedAt.slice(0, 16).replace("T", " ")} UTC`;
  const lines = isResolved(entry)
    ? [`It began at ${since}.`, Cause && `The cause was: ${Cause}`]
    : [
        down && `Down: ${down}`,
        Cause && `Cause: ${Cause}`,
        names && `${label}: ${names}${omitted > 0 ? ` and ${omitted} more` : ""}`,
        `Since: ${since}`,
        Advice && `Next: ${Advice}`,
      ];
  return [formatHeadline(entry), ...lines.filter((line) => line !== "")].join("\n");
}

function formatBrief(entry: MessageEntry): string {
  const down = formatDown(entry.Down, 3);
  return formatHeadline(entry) + (down && `\nDown: ${down}`);
}

/** Describes as many alerts as fit, first in full and then by their headlines. */
export function formatText(
  message: AlertMessage,
  bytesMax: number,
  encode: (text: string) => string = (text) => text,
): string {
  if (message.kind !== "alerts") return "This receiver gets the alerts of the swarm.";
  const parts: string[] = [];
  let room = bytesMax - footerBytes;
  for (const entry of message.entries) {
    const part = [formatEntry(entry), formatBrief(entry), formatHeadline(entry)]
      .map(encode)
      .find((text) => Buffer.byteLength(text) + 2 <= room);
    if (part === undefined) break;
    parts.push(part);
    room -= Buffer.byteLength(part) + 2;
  }
  const omitted = message.entries.length - parts.length;
  if (omitted > 0) parts.push(`"shoal alert ls --all" lists ${omitted} more.`);
  return parts.join("\n\n");
}

export function formatMail(message: AlertMessage): string {
  return `${formatText(message, mailBytesMax)}\n\nSwarm ${message.swarmId}\n`;
}

export function formatWebhook(message: AlertMessage, title: string): HttpContent {
  const body = JSON.stringify({
    type: `shoal.${message.kind}`,
    timestamp: new Date(message.createdAt).toISOString(),
    data: {
      Swarm: message.swarmId,
      Title: formatSubject(message, title),
      Text: formatText(message, mailBytesMax),
      Alerts: message.entries,
    },
  });
  return { headers: { "content-type": "application/json" }, body };
}

/** Mattermost and Discord ignore `mrkdwn`, so mentions and Markdown links are broken up as well. */
function escapeChat(text: string): string {
  return text
    .replaceAll("&", "&amp;")
    .replaceAll("<", "&lt;")
    .replaceAll(">", "&gt;")
    .replace(/(?<!\w)@(?=\w)|\](?=\()|`/g, `$&${zeroWidthSpace}`);
}

export function formatSlack(message: AlertMessage, title: string): HttpContent {
  const start = escapeChat(`[${title}] ${message.kind === "alerts" ? "" : "Test message. "}`);
  const text = start + formatText(message, chatBytesMax - Buffer.byteLength(start), escapeChat);
  const body = JSON.stringify({ text, mrkdwn: false, unfurl_links: false, unfurl_media: false });
  return { headers: { "content-type": "application/json" }, body };
}

export function formatNtfy(message: AlertMessage, title: string): HttpContent {
  const open = message.entries.filter((entry) => !isResolved(entry));
  const isCritical = open.some(({ Severity }) => Severity === "critical");
  const subject = formatSubject(message, title);
  const isPlain = /^[ -~]*$/.test(subject) && !subject.includes("=?");
  return {
    headers: {
      "content-type": "text/plain; charset=utf-8",
      title: isPlain ? subject : `=?UTF-8?B?${Buffer.from(subject).toString("base64")}?=`,
      priority: isCritical ? "high" : "default",
      tags: isCritical ? "rotating_light" : open.length > 0 ? "warning" : "white_check_mark",
    },
    body: formatText(message, ntfyBytesMax),
  };
}
