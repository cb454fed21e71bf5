/** A browser's request during a login, and the pages and redirects that answer it. */
import { createHash, randomBytes } from "node:crypto";
import type { IncomingMessage, ServerResponse } from "node:http";
import { personLifetimeMs } from "../model/login.ts";
import { loginCookiePrefix } from "../model/site-login.ts";

export interface Page {
  readonly title: string;
  readonly paragraphs: readonly string[];
  /** The code that the terminal also shows. */
  readonly code?: string;
  readonly links?: readonly { readonly text: string; readonly href: string }[];
  /** Each button posts its value as the field `choice`. */
  readonly form?: {
    readonly action: string;
    readonly buttons: readonly { readonly text: string; readonly value: string }[];
  };
}

/** A site serves none of the dashboard's files, so the pages have their style inline. */
const style = `
:root{color-scheme:light dark;font:15px/1.5 system-ui,sans-serif;background:#f6f8f9;color:#17242b;--main:#0b6e83;--on-main:#fff}
@media (prefers-color-scheme:dark){:root{background:#10181c;color:#e3ebee;--main:#5cc4da;--on-main:#06222a}}
main{max-width:480px;margin:0 auto;padding:15vh 20px 20px;overflow-wrap:anywhere}
h1{font-size:24px}.code{font:600 32px monospace;letter-spacing:2px}
a,button{display:inline-block;margin:0 8px 8px 0;padding:8px 16px;border:0;border-radius:6px;background:var(--main);color:var(--on-main);font:inherit;text-decoration:none;cursor:pointer}`;
const styleHash = createHash("sha256").update(style).digest("base64");
const privateHeaders = { "cache-control": "no-store", "referrer-policy": "no-referrer" };

export class Browser {
  /** The requested host name, in the form in which the proxy looks it up. */
  readonly host: string;
  readonly query: URLSearchParams;
  readonly #response: ServerResponse;
  #secret: string;

  constructor({ headers, url = "" }: IncomingMessage, response: ServerResponse) {
    this.#response = response;
    this.host = (headers.host ?? "").toLowerCase().replace(/\.*(:.*)?$/, "");
    this.query = new URLSearchParams(url.includes("?") ? url.slice(url.indexOf("?")) : "");
    const cookie = (headers.cookie ?? "")
      .split(/; */)
      .find((entry) => entry.startsWith(`${loginCookiePrefix}=`));
    this.#secret = /=([\w-]{22})$/.exec(cookie ?? "")?.[1] ?? "";
  }

  /** Identifies the browser on this host without revealing its cookie. It is random if there is none. */
  get id(): string {
    this.#secret ||= randomBytes(16).toString("base64url");
    return createHash("sha256").update(this.#secret).digest("base64url").slice(0, 22);
  }

  /** Makes the browser keep its ID, and returns it. The logins of several tabs share it. */
  remember(): string {
    const { id } = this;
    this.setCookie(loginCookiePrefix, this.#secret, personLifetimeMs);
    return id;
  }

  /** A cookie without a domain is not sent to the other sites of the domain. */
  setCookie(name: string, value: string, lifetimeMs: number): void {
    const attributes = `Path=/; Secure; HttpOnly; SameSite=Lax; Max-Age=${Math.floor(lifetimeMs / 1000)}`;
    this.#response.appendHeader("set-cookie", `${name}=${value}; ${attributes}`);
  }

  redirect(location: string): void {
    this.#response.writeHead(303, { ...privateHeaders, location }).end();
  }

  show({ title, paragraphs, code, links = [], form }: Page, status = 200): void {
    const buttons = form?.buttons.map(
      ({ text, value }) =>
        `<button name="choice" value="${toHtml(value)}">${toHtml(text)}</button>`,
    );
    const lines = [
      `<!doctype html><html lang="en"><meta charset="utf-8">`,
      `<meta name="viewport" content="width=device-width, initial-scale=1"><link rel="icon" href="data:,">`,
      `<title>${toHtml(title)}</title><style>${style}</style><main><h1>${toHtml(title)}</h1>`,
      ...(code === undefined ? [] : [`<p class="code">${toHtml(code)}</p>`]),
      ...paragraphs.map(
        (text) => `<p>${toHtml(text).replace(/`([^`]+)`/g, "<code>$1</code>")}</p>`,
      ),
      ...links.map(({ text, href }) => `<a href="${toHtml(href)}">${toHtml(text)}</a>`),
      ...(form
        ? [`<form method="post" action="${toHtml(form.action)}">${buttons?.join("")}</form>`]
        : []),
      "</main></html>\n",
    ];
    this.#response.writeHead(status, {
      ...privateHeaders,
      "content-type": "text/html; charset=utf-8",
      "content-security-policy": `default-src 'none'; img-src data:; style-src 'sha256-${styleHash}'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'`,
    });
    this.#response.end(lines.join("\n"));
  }
}

function toHtml(text: string): string {
  return text.replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`);
}
