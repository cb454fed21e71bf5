/**
 * Rewrites system errors to match the messages of Go's standard library. Docker clients and scripts
 * match "connection refused" or "no such file or directory", not ECONNREFUSED or ENOENT.
 */
import { errorMessage } from "./errors.ts";

const descriptions: Readonly<Record<string, string>> = {
  E2BIG: "argument list too long",
  EACCES: "permission denied",
  EADDRINUSE: "address already in use",
  EADDRNOTAVAIL: "cannot assign requested address",
  EAFNOSUPPORT: "address family not supported by protocol",
  EAGAIN: "resource temporarily unavailable",
  EBADF: "bad file descriptor",
  EBUSY: "device or resource busy",
  ECONNABORTED: "software caused connection abort",
  ECONNREFUSED: "connection refused",
  ECONNRESET: "connection reset by peer",
  EDQUOT: "disk quota exceeded",
  EEXIST: "file exists",
  EFBIG: "file too large",
  EHOSTDOWN: "host is down",
  EHOSTUNREACH: "no route to host",
  EINVAL: "invalid argument",
  EIO: "input/output error",
  EISDIR: "is a directory",
  ELOOP: "too many levels of symbolic links",
  EMFILE: "too many open files",
  EMLINK: "too many links",
  ENAMETOOLONG: "file name too long",
  ENETDOWN: "network is down",
  ENETUNREACH: "network is unreachable",
  ENFILE: "too many open files in system",
  ENODEV: "no such device",
  ENOENT: "no such file or directory",
  ENOEXEC: "exec format error",
  ENOMEM: "cannot allocate memory",
  ENOSPC: "no space left on device",
  ENOSYS: "function not implemented",
  ENOTCONN: "transport endpoint is not connected",
  ENOTDIR: "not a directory",
  ENOTEMPTY: "directory not empty",
  ENOTSUP: "operation not supported",
  ENXIO: "no such device or address",
  EOPNOTSUPP: "operation not supported",
  EPERM: "operation not permitted",
  EPIPE: "broken pipe",
  EROFS: "read-only file system",
  ESRCH: "no such process",
  ESTALE: "stale file handle",
  ETIMEDOUT: "connection timed out",
  ETXTBSY: "text file busy",
  EXDEV: "invalid cross-device link",
};
const errorCodePattern = `(${Object.keys(descriptions).join("|")})`;
const describeErrorCode = (name: string) => descriptions[name] ?? name;
/** Go's names for the operations that Node.js names differently. */
const operations: Readonly<Record<string, string>> = {
  opendir: "open",
  realpath: "lstat",
  rmdir: "remove",
  scandir: "open",
  unlink: "remove",
};

/** Each pattern matches a whole message form, so that a user's value such as a container named ENOENT stays as it is. */
const rules: readonly (readonly [RegExp, (...groups: string[]) => string])[] = [
  [
    // ENOENT: no such file or directory, rename '/a' -> '/b'
    new RegExp(
      `(?:Error: )?\\b${errorCodePattern}: [a-z/ -]{1,60}, ([a-z]+)(?: '([^']{0,4096})')?(?: -> '([^']{0,4096})')?`,
      "g",
    ),
    (name = "", call = "", from = "", to = "") =>
      `${[operations[call] ?? call, from, to].filter(Boolean).join(" ")}: ${describeErrorCode(name)}`,
  ],
  [
    new RegExp(
      `\\bconnect ${errorCodePattern} ([^\\s;,]*[^\\s;,:])(?: - Local \\([^)]{0,100}\\))?`,
      "g",
    ),
    (name = "", address = "") =>
      `dial ${address.startsWith("/") ? "unix" : "tcp"} ${address}: connect: ${describeErrorCode(name)}`,
  ],
  [
    new RegExp(`\\blisten ${errorCodePattern}: [a-z ]{1,60} ([^\\sa-z][^\\s;,]*)`, "g"),
    (name = "", address = "") =>
      `listen ${address.startsWith("/") ? "unix" : "tcp"} ${address}: bind: ${describeErrorCode(name)}`,
  ],
  [/\bgetaddrinfo ENOTFOUND ([\w.-]+)/g, (host) => `dial tcp: lookup ${host}: no such host`],
  [
    /\bgetaddrinfo EAI_[A-Z]+ ([\w.-]+)/g,
    (host) => `dial tcp: lookup ${host}: Temporary failure in name resolution`,
  ],
  [/\bspawn (\S+) ENOENT\b/g, (file) => `exec: "${file}": executable file not found in $PATH`],
  [
    new RegExp(`\\bspawn (\\S+) ${errorCodePattern}\\b`, "g"),
    (file = "", name = "") => `fork/exec ${file}: ${describeErrorCode(name)}`,
  ],
  [
    new RegExp(`\\b(bind|connect|kill|read|shutdown|spawn|write) ${errorCodePattern}\\b`, "g"),
    (call = "", name = "") => `${call}: ${describeErrorCode(name)}`,
  ],
  // The native core reports errors as Rust does: "Permission denied (os error 13)".
  [/\b([A-Z][a-z/ -]{1,60}) \(os error \d+\)/g, (text = "") => text.toLowerCase()],
];

/** Returns `message` with each system error in it rewritten. Other text is unchanged. */
export function toGoErrorText(message: string): string {
  return rules.reduce(
    (text, [pattern, rewrite]) =>
      text.replace(pattern, (_match, ...groups: string[]) => rewrite(...groups)),
    message,
  );
}

/** Returns the text of an error for an API client. */
export function clientMessage(error: unknown): string {
  return toGoErrorText(errorMessage(error));
}
