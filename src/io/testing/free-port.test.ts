import { expect, test } from "vitest";
import { findFreePort } from "./free-port.ts";

test("a port is returned only once, although nothing listens on it", async () => {
  const ports = new Set<number>();
  // Among this many ports of the kernel's choice, some would be the same.
  const count = 400;
  while (ports.size < count) {
    const port = await findFreePort();
    expect(ports.has(port)).toBe(false);
    ports.add(port);
  }
});
