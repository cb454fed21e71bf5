import { expect, test } from "vitest";
import { clientMessage, toGoErrorText } from "./go-errors.ts";

test.each([
  ["EEXIST: file already exists, mkdir '/etc/passwd'", "mkdir /etc/passwd: file exists"],
  [
    "reading /a: Error: ENOENT: no such file or directory, scandir '/a b'; restore it",
    "reading /a: open /a b: no such file or directory; restore it",
  ],
  [
    "EXDEV: cross-device link not permitted, rename '/a' -> '/b'",
    "rename /a /b: invalid cross-device link",
  ],
  ["EIO: i/o error, write", "write: input/output error"],
  [
    "joining: connect ECONNREFUSED 10.0.0.1:2377; check the address",
    "joining: dial tcp 10.0.0.1:2377: connect: connection refused; check the address",
  ],
  [
    "connect ENETUNREACH 10.0.0.1:80 - Local (0.0.0.0:0)",
    "dial tcp 10.0.0.1:80: connect: network is unreachable",
  ],
  ["connect ENOENT /run/a.sock", "dial unix /run/a.sock: connect: no such file or directory"],
  [
    "listen EADDRINUSE: address already in use 0.0.0.0:2377",
    "listen tcp 0.0.0.0:2377: bind: address already in use",
  ],
  ["getaddrinfo ENOTFOUND db.test", "dial tcp: lookup db.test: no such host"],
  ["spawn git ENOENT", 'exec: "git": executable file not found in $PATH'],
  ["read ECONNRESET", "read: connection reset by peer"],
  ["mounting /A: Read-only file system (os error 30)", "mounting /A: read-only file system"],
  ["No such container: ENOENT", "No such container: ENOENT"],
])("rewrites %s", (message, expected) => {
  expect(toGoErrorText(message)).toBe(expected);
});

test("reports the cause of an error that only wraps another one", () => {
  const refused = new Error("connect ECONNREFUSED 127.0.0.1:80");
  const expected = "dial tcp 127.0.0.1:80: connect: connection refused";
  expect(clientMessage(new AggregateError([refused]))).toBe(expected);
  expect(clientMessage(new TypeError("fetch failed", { cause: refused }))).toBe(expected);
});
