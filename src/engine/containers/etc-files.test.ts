/**
 * Tests that a container can resolve the same names for itself as under Docker, by checking
 * /etc/hosts for a given hostname and domain.
 */
import { expect, test } from "vitest";
import {
  canQueryDirectly,
  hostNames,
  hostnameFile,
  hostsFile,
  resolvConfFile,
} from "./etc-files.ts";

test.each([
  ["web", "", "web"],
  ["web", "example.org", "web.example.org web"],
  ["web.example.org", "", "web.example.org web"],
])("%s in the domain %j", (hostname, domain, names) => {
  expect(hostNames(hostname, domain)).toBe(names);
});

test.each(["\n", "\r", "\0", "\x1b", "\x85"])(
  "a stored value is truncated at %j in every file",
  (char) => {
    const bad = (value: string) => `${value}${char}6.6.6.6 bank.test`;
    const hosts = hostsFile(
      hostNames(bad("h"), bad("d")),
      ["10.0.0.2"],
      [bad("1.2.3.4 a")],
      [],
      false,
    );
    expect(hosts).toBe("127.0.0.1\tlocalhost\n1.2.3.4\ta\n10.0.0.2\th.d h\n");
    expect(hostnameFile(bad("h"))).toBe("h\n");
    const dns = {
      nameservers: [bad("1.1.1.1")],
      search: [bad("a"), "b"],
      options: [bad("rotate")],
    };
    expect(resolvConfFile(false, dns)).toBe("nameserver 1.1.1.1\nsearch a b\noptions rotate\n");
  },
);

test.for([["127.0.0.1"], ["::1"], ["9.9.9.9", "127.0.0.53"]])(
  "the name server %s is written as it is only if the container asked for it",
  (servers) => {
    expect([true, false].map((asked) => canQueryDirectly(servers, asked))).toEqual([true, false]);
  },
);

test("the names of container-address follow the host name on each of its addresses", () => {
  const hosts = hostsFile("h", ["10.0.0.2", "10.0.1.2"], ["container-address web www"], [], false);
  expect(hosts).toBe("127.0.0.1\tlocalhost\n10.0.0.2\th web www\n10.0.1.2\th web www\n");
});
