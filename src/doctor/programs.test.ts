import { expect, test } from "vitest";
import { programFindings } from "./programs.ts";
import type { ProgramFacts } from "./types.ts";

const current: ProgramFacts = {
  rsync: "rsync  version 3.2.7  protocol version 31\nCopyright (C) 1996-2022",
  restic: "restic 0.14.0 compiled with go1.19.8 on linux/amd64",
  haproxy: "HAProxy version 2.6.12-1+deb12u3 2025/10/03",
  iptables: "iptables v1.8.9 (nf_tables)",
  mount: "mount from util-linux 2.38.1 (libmount 2.38.1: selinux, smack)",
};
const problemsOf = (change: Partial<ProgramFacts>) =>
  programFindings({ ...current, ...change })
    .filter(({ status }) => status !== "ok")
    .map(({ status, message }) => `${status}: ${message}`);

test.each<Partial<ProgramFacts>>([
  {},
  { rsync: "rsync  version v3.10.0  protocol version 32" },
  { restic: "restic 0.18.1-dev (compiled manually) compiled with go1.25.1" },
  { restic: "restic 1.0.0" },
  { mount: "mount from util-linux 2.37.2 (libmount 2.37.2)" },
  { iptables: null },
])("%j is recent enough", (change) => {
  expect(problemsOf(change)).toEqual([]);
});

test.each<[Partial<ProgramFacts>, RegExp]>([
  [{ rsync: null }, /^warning: rsync is not installed.*cannot move/],
  [{ rsync: "rsync  version 3.1.2  protocol version 31" }, /^warning: .*older than 3.1.3/],
  [{ restic: "restic 0.12.1 compiled with go1.18.1" }, /^warning: .*older than 0.14.*backed up/],
  [{ haproxy: null }, /^warning: haproxy is not installed.*shoal.http/],
  [
    { haproxy: "HAProxy version 2.4.24-0ubuntu0.22.04.1" },
    /^warning: HAProxy 2.4.24 is older than 2.6/,
  ],
  [{ restic: "restic 0.9.6" }, /^warning: restic 0.9.6 is older/],
  [{ mount: "mount from util-linux 2.32.1" }, /^warning: util-linux 2.32.1 is older.*backed up/],
  [{ iptables: "iptables v1.6.1" }, /^warning: iptables 1.6.1 is older than 1.8/],
  [{ mount: "BusyBox v1.36.1" }, /^skipped: mount does not report a version of util-linux/],
])("%j is reported", (change, expected) => {
  expect(problemsOf(change)).toEqual([expect.stringMatching(expected)]);
});
