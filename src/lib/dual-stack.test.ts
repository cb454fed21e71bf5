import { expect, test } from "vitest";
import { listenDualStack } from "./dual-stack.ts";

const failingOnIpv6 = (code: string) => async (host: string) => {
  if (host === "::") throw new Error("listening failed", { cause: { code } });
  return host;
};

test("listenDualStack falls back to IPv4 only if the host cannot listen on IPv6", async () => {
  expect(await listenDualStack("0.0.0.0", async (host) => host)).toBe("::");
  expect(await listenDualStack("0.0.0.0", failingOnIpv6("EAFNOSUPPORT"))).toBe("0.0.0.0");
  await expect(listenDualStack("0.0.0.0", failingOnIpv6("EACCES"))).rejects.toThrow(
    "listening failed",
  );
  await expect(listenDualStack("::", failingOnIpv6("EAFNOSUPPORT"))).rejects.toThrow(
    "listening failed",
  );
});
