import { expect, test, vi } from "vitest";
import { fakeBackend } from "../../api/testing/fake-backend.ts";
import { aFakeState } from "../../api/testing/fake-state.ts";
import { createTestClock } from "../../manager/testing/clock.ts";
import { samplingLeaseMs, UsageSampler } from "./usage-sampler.ts";

test("measures containers only between a request and the end of its lease", async () => {
  const { containers } = fakeBackend(aFakeState());
  const list = vi.fn(() => containers.list());
  const clock = createTestClock();
  const sampler = new UsageSampler({ list, control: containers.control }, clock);
  await clock.advance(60_000);
  expect(list).not.toHaveBeenCalled();

  sampler.read("");
  await clock.advance(60_000);
  expect(list).toHaveBeenCalledTimes(5);

  await clock.advance(samplingLeaseMs);
  list.mockClear();
  await clock.advance(samplingLeaseMs);
  expect(list).not.toHaveBeenCalled();
});
