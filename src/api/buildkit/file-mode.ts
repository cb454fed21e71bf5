/**
 * Converts file modes between the Go representation (io/fs.FileMode) and the Linux representation.
 */

/** Pairs of Go and Linux mode bits for each file type other than a regular file. */
const fileTypes = [
  [2 ** 31, 0o040000],
  [2 ** 27, 0o120000],
  // In Go, a character device has both ModeDevice and ModeCharDevice set.
  [2 ** 26 + 2 ** 21, 0o020000],
  [2 ** 26, 0o060000],
  [2 ** 25, 0o010000],
  [2 ** 24, 0o140000],
] as const;
const regularFileType = 0o100000;
const specialModeBits = [
  [2 ** 23, 0o4000],
  [2 ** 22, 0o2000],
  [2 ** 20, 0o1000],
] as const;

function hasBits(mode: number, bits: number): boolean {
  // `&` returns a signed 32-bit integer, so convert the result to unsigned.
  return (mode & bits) >>> 0 === bits;
}

/** Converts a Go file mode to a stat(2) mode, including the file type bits. */
export function toLinuxMode(goMode: number): number {
  const fileType = fileTypes.find(([bits]) => hasBits(goMode, bits))?.[1] ?? regularFileType;
  const specialBits = specialModeBits.reduce(
    (sum, [bit, linuxBits]) => sum + (hasBits(goMode, bit) ? linuxBits : 0),
    0,
  );
  return fileType + specialBits + (goMode & 0o777);
}

export function toGoMode(mode: number): number {
  const fileType = fileTypes.find(([, linuxBits]) => linuxBits === (mode & 0o170000))?.[0] ?? 0;
  const specialBits = specialModeBits.reduce(
    (sum, [bit, linuxBits]) => sum + ((mode & linuxBits) === linuxBits ? bit : 0),
    0,
  );
  return fileType + specialBits + (mode & 0o777);
}
