import { expect, test } from "vitest";
import { explainSshFailure, formatSshUrl, parseSshDestination } from "./ssh-destination.ts";

test.each(["a", "root@a.example.com", "ana@corp@a:2222", "[2001:db8::1]:22"])(
  "%s is a destination",
  (text) => {
    const destination = parseSshDestination(text);
    expect(destination && formatSshUrl(destination)).toBe(`ssh://${text}`);
    expect(parseSshDestination(`ssh://${text}`)).toEqual(destination);
  },
);

test.each([
  "",
  "-oProxyCommand=x",
  "-l@a",
  "a b",
  "a;b",
  "root@",
  "a:0",
  "a:70000",
  "a,b",
  "tcp://a",
])("%j is refused", (text) => expect(parseSshDestination(text)).toBeNull());

test.each([
  [255, "Host key verification failed.\r\n", 'is unknown. Run "ssh -p 2222 ana@a" once'],
  [
    255,
    "@ WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED! @\nHost key verification failed.",
    "ssh-keygen -R '[a]:2222'",
  ],
  [255, "ana@a: Permission denied (publickey).", "login was refused"],
  [
    255,
    "ssh: Could not resolve hostname a: Name or service not known",
    "cannot be reached (ssh: Could not resolve",
  ],
  [1, "sudo: a password is required", "NOPASSWD"],
  [1, "sudo-rs: interactive authentication is required", "NOPASSWD"],
  [127, "sh: 1: exec: sudo: not found", "Log in as root"],
  [1, "sudo: unable to resolve host a\nE: Unable to locate package restic", null],
])("exit code %i with %j", (code, output, expected) => {
  const explanation =
    explainSshFailure({ user: "ana", host: "a", port: 2222 }, code, output)?.message ?? null;
  expect(explanation).toEqual(expected === null ? null : expect.stringContaining(expected));
});
