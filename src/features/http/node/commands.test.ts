import { expect, test } from "vitest";
import { parseProcesses } from "./commands.ts";

test("workers are listed from the newest to the oldest, also after process IDs have wrapped around", () => {
  const output = `#<PID>          <type>          <reloads>       <uptime>        <version>
32701           master          4 [failed: 0]   0d00h00m02s     2.6.12
# workers
412             worker          0               0d00h00m01s     2.6.12
# old workers
32703           worker          4               0d00h00m02s     2.6.12
32760           worker          2               0d00h00m01s     2.6.12
`;
  expect(parseProcesses(output)).toEqual({
    workers: [412, 32760, 32703],
    reloadCount: 4,
    hasFailed: false,
  });
});
