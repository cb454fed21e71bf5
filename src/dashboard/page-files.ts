/** Serves the page's static files with its Content Security Policy. */
import { createHash } from "node:crypto";
import { readFile } from "node:fs/promises";
import type { ServerResponse } from "node:http";
import { join } from "node:path";
import { failure } from "../lib/errors.ts";

const contentTypes: Readonly<Record<string, string>> = {
  html: "text/html; charset=utf-8",
  css: "text/css; charset=utf-8",
  js: "text/javascript; charset=utf-8",
  mjs: "text/javascript; charset=utf-8",
  svg: "image/svg+xml",
};

/** `folders` are searched in order. `managerOrigins` are the dashboards of the other managers. */
export async function servePageFile(
  path: string,
  response: ServerResponse,
  folders: readonly string[],
  managerOrigins: readonly string[],
): Promise<void> {
  const name = path === "/" ? "index.html" : path.replace(/^\//, "");
  const type = contentTypes[name.split(".").at(-1) ?? ""];
  if (!isPageFileName(name) || type === undefined) {
    throw failure("not-found", `the dashboard has no file ${path}`);
  }
  const content = await readPageFile(name, folders);
  response.writeHead(200, {
    "content-type": type,
    "cache-control": "no-cache",
    "content-security-policy": contentSecurityPolicy(content, managerOrigins),
  });
  response.end(content);
}

/** In a source checkout, the page is not bundled and imports modules of other directories. */
export function isPageFileName(name: string): boolean {
  return /^((features|lib|model)\/([\w-]+\/)*)?[\w-]+(\.[\w-]+)+$/.test(name);
}

/**
 * Returns the Content Security Policy. The page may load only its own resources, and may connect
 * to other managers to check whether they are reachable.
 */
function contentSecurityPolicy(content: Buffer, managerOrigins: readonly string[]): string {
  const [, importMap = ""] =
    /<script type="importmap">(.*?)<\/script>/s.exec(content.toString()) ?? [];
  const hash = createHash("sha256").update(importMap).digest("base64");
  return [
    "default-src 'none'",
    `script-src 'self' 'sha256-${hash}'`,
    "style-src 'self' 'unsafe-inline'",
    "img-src 'self'",
    ["connect-src 'self'", ...managerOrigins].join(" "),
    "base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  ].join("; ");
}

async function readPageFile(name: string, folders: readonly string[]): Promise<Buffer> {
  for (const directory of folders) {
    const content = await readFile(join(directory, name)).catch(() => null);
    if (content !== null) return content;
  }
  throw failure("not-found", `the dashboard has no file ${name}`);
}
