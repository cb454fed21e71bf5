/** Exposes the image store's blobs to the registry server, which stores its own blobs there too. */
import type { SharedBlobs } from "../../specs/image/image-store.ts";
import type { ImageCatalog } from "./catalog.ts";

export function sharedBlobs(catalog: ImageCatalog): SharedBlobs {
  const { content, fetcher } = catalog;
  return {
    has: (digest) => content.has(digest),
    path: (digest) => content.path(digest),
    get: (digest) => content.get(digest),
    open: (digest, offset, end) => content.open(digest, offset, end),
    put: (bytes) => content.put(bytes),
    adopt: (file, digest) => content.adopt(file, digest),
    fetch: (descriptor, source, signal) => fetcher.fetch(descriptor, source, signal, () => {}),
    deleteUnused: (digests) => catalog.runExclusive(() => catalog.removeUnused(digests)),
  };
}
