import { expect, test } from "vitest";
import { validatePools, withIpv4Pool } from "./pools.ts";

test("IPv6 pools are accepted, and the default IPv4 pool is added if there is none", () => {
  expect(() =>
    validatePools(["fd00:1::/48", "2001:db8::/64", "10.9.0.0/16"], 24, []),
  ).not.toThrow();
  expect(withIpv4Pool(["fd00:1::/48"])).toEqual(["10.0.0.0/8", "fd00:1::/48"]);
  expect(withIpv4Pool(["fd00:1::/48", "10.9.0.0/16"])).toEqual(["fd00:1::/48", "10.9.0.0/16"]);
});

test.each([
  [["fd00::1/48"], "without host bits"],
  [["fe80::/10"], "global or unique local"],
  [["fd00::/80"], "smaller than one subnet of /64"],
  [["fd00::/48", "fd00:0:0:1::/64"], "overlap"],
])("the pools %j are refused", (pools, message) => {
  expect(() => validatePools(pools, 24, [])).toThrow(message);
});
