/** Detects the compression formats that Docker accepts from their magic bytes. */

export type Compression = "none" | "gzip" | "bzip2" | "xz" | "zstd";

/** The number of bytes needed to detect the compression. */
export const compressionHeadBytes = 6;

const magics: readonly (readonly [Compression, readonly number[]])[] = [
  ["gzip", [0x1f, 0x8b, 0x08]],
  ["bzip2", [0x42, 0x5a, 0x68]],
  ["xz", [0xfd, 0x37, 0x7a, 0x58, 0x5a, 0x00]],
  ["zstd", [0x28, 0xb5, 0x2f, 0xfd]],
];

/** Returns the compression of a stream that starts with `head`. */
export function detectCompression(head: Uint8Array): Compression {
  const match = magics.find(([, magic]) => magic.every((byte, index) => head[index] === byte));
  if (match !== undefined) return match[0];
  // Magic numbers 0x184D2A50 to 0x184D2A5F start skippable zstd frames.
  const skippable =
    (head[0] ?? 0) >> 4 === 5 && head[1] === 0x2a && head[2] === 0x4d && head[3] === 0x18;
  return skippable ? "zstd" : "none";
}
