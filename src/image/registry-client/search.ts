/**
 * Implements `docker search`, using the v1 API for Docker Hub and the catalog for other registries.
 */

import { readText } from "../../io/http-client/read.ts";
import { failure } from "../../lib/errors.ts";
import { parseLimitedJson } from "../../lib/json-limits.ts";
import type { RegistryCredentials, SearchResult } from "../../model/registry.ts";
import { familiarName, parseReference } from "../../specs/image/reference.ts";
import type { RegistryClient } from "./client.ts";
import { hubDomain } from "./endpoints.ts";
import { responseBytesMax } from "./limits.ts";

/** Docker Hub serves searches from a different host than pulls. */
const searchHost = "index.docker.io";
/** Maximum number of catalog entries to search. */
const catalogNamesMax = 1_000;

/** Returns at most `limit` results, in the registry's order. */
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
  const query = isHub
    ? term.replace(/^(?:index\.)?docker\.io\//, "")
    : term.slice(domain.length + 1);
  const path = isHub
    ? `/v1/search?${new URLSearchParams({ q: query, n: String(limit) })}`
    : `/v2/_catalog?n=${catalogNamesMax}`;
  const scope = isHub ? "" : "registry:catalog:*";
  const request = { method: "GET", path, signal } as const;
  const { response, endpoint } = await client.send(endpoints, request, {
    credentials,
    scope,
  });
  const text = await readText(response.body, responseBytesMax, `searching ${endpoint.base}`);
  if (response.status !== 200) {
    throw failure("unavailable", `Unexpected status code ${response.status} of ${endpoint.base}`);
  }
  const json = parseLimitedJson(text, "the registry's search result") as {
    readonly results?: unknown;
    readonly repositories?: unknown;
  };
  if (isHub)
    return Array.isArray(json.results) ? json.results.slice(0, limit).map(parseSearchResult) : [];
  const names = Array.isArray(json.repositories) ? json.repositories.map(String) : [];
  return names
    .filter((name) => name.includes(query))
    .slice(0, limit)
    .map((path) => {
      const name = familiarName({ domain, path, tag: null, digest: null });
      return { name, description: "", stars: 0, official: false };
    });
}

function parseSearchResult(json: unknown): SearchResult {
  const result = json as Readonly<Record<string, unknown>>;
  return {
    name: String(result["name"] ?? ""),
    description: String(result["description"] ?? ""),
    stars: Number(result["star_count"] ?? 0),
    official: result["is_official"] === true,
  };
}
