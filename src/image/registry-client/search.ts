/** `docker search`: Docker Hub's first API; of other registries the names in their catalog. */

import { failure } from "../../lib/errors.ts";
import { parseLimitedJson } from "../../lib/json-limits.ts";
import type { RegistryCredentials, SearchResult } from "../../model/registry.ts";
import { familiarName, parseReference } from "../format/reference.ts";
import type { RegistryClient } from "./client.ts";
import { hubDomain } from "./endpoints.ts";
import { readText } from "./http/read.ts";
import { answerBytesMax } from "./limits.ts";

/** Docker Hub answers searches at another host than pulls. */
const searchHost = "index.docker.io";
/** Names of a catalog that are looked through. */
const catalogNamesMax = 1_000;

/** Results in the registry's order, at most `limit`. */
export async function searchRegistry(
  client: RegistryClient,
  term: string,
  limit: number,
  credentials: RegistryCredentials | null,
  signal: AbortSignal,
): Promise<readonly SearchResult[]> {
  const { domain } = parseReference(term);
  const isHub = domain === hubDomain;
  const endpoints = await client.endpoints(isHub ? searchHost : domain);
  const words = isHub
    ? term.replace(/^(?:index\.)?docker\.io\//, "")
    : term.slice(domain.length + 1);
  const path = isHub
    ? `/v1/search?${new URLSearchParams({ q: words, n: String(limit) })}`
    : `/v2/_catalog?n=${catalogNamesMax}`;
  const scope = isHub ? "" : "registry:catalog:*";
  const question = { method: "GET", path, signal } as const;
  const { response: answer, endpoint } = await client.send(endpoints, question, {
    credentials,
    scope,
  });
  const text = await readText(answer.body, answerBytesMax, `searching ${endpoint.base}`);
  if (answer.status !== 200) {
    throw failure("unavailable", `Unexpected status code ${answer.status} of ${endpoint.base}`);
  }
  const json = parseLimitedJson(text, "the registry's search result") as {
    readonly results?: unknown;
    readonly repositories?: unknown;
  };
  if (isHub) return Array.isArray(json.results) ? json.results.slice(0, limit).map(resultOf) : [];
  const names = Array.isArray(json.repositories) ? json.repositories.map(String) : [];
  return names
    .filter((name) => name.includes(words))
    .slice(0, limit)
    .map((path) => {
      const name = familiarName({ domain, path, tag: null, digest: null });
      return { name, description: "", stars: 0, official: false };
    });
}

function resultOf(json: unknown): SearchResult {
  const result = json as Readonly<Record<string, unknown>>;
  return {
    name: String(result["name"] ?? ""),
    description: String(result["description"] ?? ""),
    stars: Number(result["star_count"] ?? 0),
    official: result["is_official"] === true,
  };
}
