import { appendFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { appendFile, mkdtemp, rename, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { afterEach, beforeEach, expect, test } from "vitest";
import type { ContainerLogQuery } from "../../../containers/logs.ts";
import { readJsonFileLog } from "./json-file-log.ts";

let directory: string;
let path: string;
beforeEach(async () => {
  directory = await mkdtemp("/tmp/shoal-log-");
  path = join(directory, "c-json.log");
});
afterEach(async () => {
  await rm(directory, { recursive: true, force: true });
});

function line(number: number, stream = "stdout"): string {
  const time = `2024-01-01T00:00:${String(number).padStart(2, "0")}.000000001Z`;
  return `${JSON.stringify({ log: `line ${number}\n`, stream, time })}\n`;
}
function lines(from: number, to: number): string {
  let text = "";
  for (let number = from; number <= to; number++) text += line(number);
  return text;
}
function query(over: Partial<ContainerLogQuery> = {}): ContainerLogQuery {
  return {
    follow: null,
    stdout: true,
    stderr: true,
    tail: -1,
    sinceNs: null,
    untilNs: null,
    signal: new AbortController().signal,
    ...over,
  };
}
async function read(over: Partial<ContainerLogQuery> = {}): Promise<readonly number[]> {
  const found: number[] = [];
  for await (const item of readJsonFileLog(path, query(over))) {
    found.push(Number(new TextDecoder().decode(item.line).slice(5)));
  }
  return found;
}

test("a log that does not exist yet is empty", async () => {
  expect(await read()).toEqual([]);
});

test.each([
  [-1, [1, 2, 3, 4, 5, 6, 7]],
  [0, []],
  [1, [7]],
  [3, [5, 6, 7]],
  [4, [4, 5, 6, 7]],
  [99, [1, 2, 3, 4, 5, 6, 7]],
])("tail %i over rotated files", async (tail, want) => {
  await writeFile(`${path}.2`, lines(1, 2));
  await writeFile(`${path}.1`, lines(3, 4));
  await writeFile(path, lines(5, 7));
  expect(await read({ tail })).toEqual(want);
});

test("tail of a file that spans many chunks", async () => {
  const text = Array.from({ length: 5_000 }, (_, at) => line(at % 60)).join("");
  await writeFile(path, text);
  expect(await read({ tail: 3_000 })).toHaveLength(3_000);
});

test("since finds the first line in any file", async () => {
  const second = (at: number) => BigInt(Date.UTC(2024, 0, 1, 0, 0, at)) * 1_000_000n;
  const many = (from: number, to: number) =>
    Array.from({ length: 1 + to - from }, (_, at) => line(from + at).repeat(2_000)).join("");
  await writeFile(`${path}.1`, many(1, 4));
  await writeFile(path, many(5, 9));
  for (const since of [0, 1, 3, 4, 5, 8, 10]) {
    const found = await read({ sinceNs: second(since) });
    expect(found).toHaveLength(2_000 * Math.min(9, 10 - since));
    expect(found[0]).toBe(since === 10 ? undefined : Math.max(1, since));
  }
  expect(await read({ sinceNs: second(2), tail: 3 })).toEqual([9, 9, 9]);
  expect(await read({ sinceNs: second(9), tail: 5_000 })).toHaveLength(2_000);
});

test("without follow, reading ends even if the log grows faster than it is read", async () => {
  await writeFile(path, lines(1, 9));
  const found: number[] = [];
  for await (const _item of readJsonFileLog(path, query())) {
    found.push(1);
    await appendFile(path, lines(1, 9).repeat(3_000));
    if (found.length > 20) break;
  }
  expect(found).toHaveLength(9);
});

test("filters by stream and time", async () => {
  await writeFile(path, line(1) + line(2, "stderr") + line(3));
  expect(await read({ stdout: false })).toEqual([2]);
  const at = (second: number) => BigInt(Date.UTC(2024, 0, 1, 0, 0, second)) * 1_000_000n;
  expect(await read({ sinceNs: at(2) })).toEqual([2, 3]);
  expect(await read({ sinceNs: at(2) + 2n })).toEqual([3]);
  expect(await read({ untilNs: at(2) + 1n })).toEqual([1, 2]);
});

test("partial lines and garbage are skipped", async () => {
  await writeFile(path, `${line(1)}\0\0{"log":\n${line(2)}{"log":"half`);
  expect(await read()).toEqual([1, 2]);
});

test("following in the middle of a rotation misses no file", async () => {
  await writeFile(path, line(1));
  const ended = new AbortController();
  const found: number[] = [];
  const follow = new Promise<void>(() => {});
  for await (const item of readJsonFileLog(path, { ...query({ follow }), signal: ended.signal })) {
    found.push(Number(new TextDecoder().decode(item.line).slice(5)));
    if (found.length === 1) {
      // The two older files have already been renamed, but the newest has not.
      renameSync(path, `${path}.3`);
      writeFileSync(`${path}.2`, line(2));
      writeFileSync(path, line(3));
    }
    if (found.includes(3)) ended.abort();
  }
  expect(found).toEqual([1, 2, 3]);
});
test("following delivers new lines across rotations until the container exits", async () => {
  let end: () => void = () => {};
  const follow = new Promise<void>((resolve) => {
    end = resolve;
  });
  const found: number[] = [];
  let seen: () => void = () => {};
  const until = async (count: number) => {
    while (found.length < count) {
      await new Promise<void>((resolve) => {
        seen = resolve;
      });
    }
  };
  const done = (async () => {
    for await (const item of readJsonFileLog(path, query({ follow }))) {
      found.push(Number(new TextDecoder().decode(item.line).slice(5)));
      seen();
    }
  })();
  await writeFile(path, line(1));
  await until(1);
  // A line that is written in two parts is read as one line.
  const second = line(2);
  await appendFile(path, second.slice(0, 10));
  await appendFile(path, second.slice(10));
  await until(2);
  // Rotate twice before the reader can run.
  await appendFile(path, line(3));
  await rename(path, `${path}.1`);
  await writeFile(path, line(4));
  await rename(`${path}.1`, `${path}.2`);
  await rename(path, `${path}.1`);
  await writeFile(path, line(5));
  await until(5);
  await appendFile(path, line(6));
  end();
  await done;
  expect(found).toEqual([1, 2, 3, 4, 5, 6]);
});

test("following stops when the reader aborts", async () => {
  await writeFile(path, line(1));
  const controller = new AbortController();
  const found: string[] = [];
  const follow = new Promise<void>(() => {});
  for await (const item of readJsonFileLog(path, query({ follow, signal: controller.signal }))) {
    found.push(item.time);
    controller.abort();
  }
  expect(found).toHaveLength(1);
});

test("compressed files are read like the others", async () => {
  await writeFile(`${path}.2.gz`, gzipSync(lines(1, 2)));
  await writeFile(`${path}.1`, lines(3, 4));
  await writeFile(path, lines(5, 6));
  expect(await read()).toEqual([1, 2, 3, 4, 5, 6]);
  expect(await read({ tail: 5 })).toEqual([2, 3, 4, 5, 6]);
});

test("following neither repeats nor loses lines when the current file is compressed", async () => {
  await writeFile(path, lines(1, 3));
  let end: () => void = () => {};
  const follow = new Promise<void>((resolve) => (end = resolve));
  const found: number[] = [];
  for await (const item of readJsonFileLog(path, query({ follow }))) {
    const number = Number(new TextDecoder().decode(item.line).slice(5));
    found.push(number);
    if (number === 3) {
      await writeFile(`${path}.2.gz`, gzipSync(lines(1, 3)));
      await writeFile(`${path}.1.gz`, gzipSync(lines(4, 5)));
      await rm(path);
      await writeFile(path, lines(6, 7));
    }
    if (number === 7) end();
  }
  expect(found).toEqual([1, 2, 3, 4, 5, 6, 7]);
});

/** Follows the log, applies `change` once the first lines were read, and returns the numbers of all lines. */
async function followDuring(first: string, change: () => void): Promise<readonly number[]> {
  await writeFile(path, first);
  let end = () => {};
  const follow = new Promise<void>((resolve) => {
    end = resolve;
  });
  const found: number[] = [];
  for await (const item of readJsonFileLog(path, query({ follow }))) {
    found.push(Number(new TextDecoder().decode(item.line).slice(5)));
    if (found.length !== first.split("\n").length - 1) continue;
    change();
    end();
  }
  return found;
}
const atOnce = (...numbers: number[]) =>
  numbers.map((number) => line(1).replace("line 1", `line ${number}`)).join("");

test.each([
  ["a truncation", lines(1, 2), () => writeFileSync(path, lines(3, 3)), 3],
  ["a truncation and a longer text", lines(1, 2), () => writeFileSync(path, lines(3, 9)), 9],
  [
    "a new only file",
    lines(1, 2),
    () => {
      appendFileSync(path, line(3));
      rmSync(path);
      writeFileSync(path, line(4));
    },
    4,
  ],
  [
    "a rotation between lines of one time",
    atOnce(1, 2),
    () => {
      renameSync(path, `${path}.1`);
      writeFileSync(path, atOnce(3, 4));
    },
    4,
  ],
  [
    "a compression between lines of one time",
    atOnce(1, 2),
    () => {
      rmSync(path);
      writeFileSync(`${path}.1.gz`, gzipSync(atOnce(1, 2)));
      writeFileSync(path, atOnce(3, 4));
    },
    4,
  ],
])("following reads each line once through %s", async (_name, first, change, last) => {
  expect(await followDuring(first, change)).toEqual(
    Array.from({ length: last }, (_, at) => at + 1),
  );
});
