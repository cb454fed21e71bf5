import { expect, test } from "vitest";
import { planInterfaces, withoutInterfaceSysctls } from "./endpoint-options.ts";

const named = (name: string) => ({ "com.docker.network.endpoint.ifname": name });
const tuned = (list: string) => ({ "com.docker.network.endpoint.sysctls": list });

test.each([
  [[{}, {}], [], ["eth0", "eth1"]],
  [[{}, named("eth0"), {}], [], ["eth1", "eth0", "eth2"]],
  [[{}, {}], ["eth1"], ["eth0", "eth2"]],
])("endpoints %j with existing interfaces %j are named %j", (endpoints, existing, names) => {
  expect(planInterfaces(endpoints, {}, existing).map((one) => one.interfaceName)).toEqual(names);
});

test.each(["lo", "eth0"])("rejects the name %s because it is taken", (name) => {
  expect(() => planInterfaces([named(name)], {}, ["eth0"])).toThrow("file exists");
});

test("a container's sysctl applies to the interface that it names, before the endpoint's sysctls", () => {
  const sysctls = { "net/ipv4/conf/eth1/rp_filter": "2", "net.ipv4.conf.all.rp_filter": "0" };
  expect(planInterfaces([{}, tuned("net.ipv4.conf.ifname.rp_filter=1")], sysctls)).toEqual([
    { interfaceName: "eth0" },
    {
      interfaceName: "eth1",
      sysctls: ["net.ipv4.conf.IFNAME.rp_filter=2", "net.ipv4.conf.IFNAME.rp_filter=1"],
    },
  ]);
  expect(withoutInterfaceSysctls(sysctls, ["eth1"])).toEqual({
    "net.ipv4.conf.all.rp_filter": "0",
  });
  expect(withoutInterfaceSysctls(sysctls, ["eth0"])).toEqual(sysctls);
});

test("an endpoint can enable IPv6 in a container that disables it", () => {
  const endpoints = [{}, tuned("net.ipv6.conf.IFNAME.disable_ipv6=0")];
  const planned = planInterfaces(endpoints, { "net.ipv6.conf.all.disable_ipv6": "1" });
  expect(planned.map(({ ipv6Disabled }) => ipv6Disabled)).toEqual([true, undefined]);
});
