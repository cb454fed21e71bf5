/** A fake registry backend for tests. It records its requests and returns fixed results. */

import type { RegistryBackend } from "../../backend/registry.ts";
import { failure } from "../../lib/errors.ts";

const digest = `sha256:${"5".repeat(64)}`;

/** `record` is called with the name and arguments of each call. */
export function fakeRegistry(record: (name: string, value: unknown) => void): RegistryBackend {
  return {
    async *pull({ signal: _signal, ...request }) {
      record("registry.pull", request);
      if (request.name.endsWith("unknown"))
        throw failure("not-found", "pull access denied for unknown");
      const layer = { id: "3f04faf6d109", total: 2_000_000 };
      yield { id: "latest", status: "Pulling from library/x", current: null, total: null };
      yield { ...layer, status: "Downloading", current: 500_000 };
      if (request.name === "half") throw failure("unavailable", "unexpected EOF");
      yield { id: "", status: "Status: Downloaded", current: null, total: null };
    },
    findVolumes: async () => [],
    verifyLogin: async () => {},
    async *push({ signal: _signal, ...request }) {
      record("registry.push", request);
      yield {
        id: "",
        status: `The push refers to repository [${request.name}]`,
        current: null,
        total: null,
      };
      if (request.name === "none")
        throw failure("not-found", "An image does not exist locally with the tag: none");
      yield { tag: request.tag ?? "latest", digest, size: 528 };
    },
    async distribution(name) {
      // Only images whose name contains "/web" exist.
      if (!name.includes("/web")) throw failure("not-found", `manifest for ${name} not found`);
      return {
        descriptor: { mediaType: "application/x", digest, size: 7 },
        platforms: [
          { os: "linux", architecture: "amd64", variant: "" },
          { os: "linux", architecture: "arm", variant: "v7" },
        ],
      };
    },
    async findLocal(name, scope) {
      const isFound = name === "built" || (name === "pulled" && scope === "any");
      return isFound ? { descriptor: { mediaType: "", digest, size: 0 }, platforms: [] } : null;
    },
    async download(url) {
      if (!url.startsWith("http://")) throw failure("invalid", `fetching ${url}: not found`);
      return (async function* () {
        yield new TextEncoder().encode(url);
      })();
    },
    async login(credentials) {
      record("registry.login", credentials);
      return "";
    },
    async search(term, limit) {
      record("registry.search", { term, limit });
      return [
        { name: "redis", description: "A store", stars: 13_000, official: true },
        { name: "a/redis", description: "", stars: 2, official: false },
      ];
    },
  };
}
