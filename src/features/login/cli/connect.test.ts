import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { send } from "./connect.ts";

test("a request to a manager that has lost power fails in time for the login to try another", async () => {
  const silent = createServer((socket) => socket.on("error", () => {}).resume());
  await once(silent.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => void silent.close());
  const address = { host: "127.0.0.1", port: (silent.address() as AddressInfo).port };
  // A login stops trying after 30 seconds.
  const signal = AbortSignal.timeout(30_000);
  await expect(send({ signal }, address, [], {})).rejects.toMatchObject({
    code: "unavailable",
    message: `connecting to 127.0.0.1:${address.port}: no response`,
  });
});
