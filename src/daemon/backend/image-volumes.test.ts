import { Readable } from "node:stream";
import { expect, test } from "vitest";
import type { BlobSource } from "../../specs/image/registry.ts";
import { readVolumes } from "./image-volumes.ts";

const describe = (letter: string, type: string) => ({
  mediaType: `application/vnd.oci.image.${type}.v1+json`,
  digest: `sha256:${letter.repeat(64)}`,
  size: 1,
});
const [index, attestation, manifest] = [
  describe("a", "index"),
  describe("b", "manifest"),
  describe("c", "manifest"),
];
const documents: Record<string, object> = {
  [index.digest]: {
    ...index,
    schemaVersion: 2,
    manifests: [
      { ...attestation, platform: { os: "unknown", architecture: "unknown" } },
      { ...manifest, platform: { os: "linux", architecture: "arm64" } },
    ],
  },
  [manifest.digest]: { ...manifest, schemaVersion: 2, config: describe("d", "config"), layers: [] },
};
const config = {
  os: "linux",
  architecture: "arm64",
  config: { Volumes: { "/data": {} } },
  rootfs: { type: "layers", diff_ids: [] },
};
const encode = (value: unknown) => Buffer.from(JSON.stringify(value));
const source: BlobSource = {
  manifest: async (digest) => ({
    descriptor: { ...index, mediaType: "" },
    bytes: encode(documents[digest]),
  }),
  blob: async () => Readable.from([encode(config)]),
};

test.each([index, manifest])("reads the volumes through $mediaType", async ({ digest }) => {
  expect(await readVolumes(source, digest, new AbortController().signal)).toEqual([
    { path: "/data", content: "none" },
  ]);
});
