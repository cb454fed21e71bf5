/** Streams the revisions, services and tasks of a stack: first all of them, and then those that change. */
import type { FastifyReply } from "fastify";
import { writeService } from "../../../api/convert/service.ts";
import { serializeTask } from "../../../api/convert/task.ts";
import { type OpenStream, openStream } from "../../../api/reply.ts";
import type { Backend } from "../../../backend/backend.ts";
import { ShoalError } from "../../../lib/errors.ts";
import type { Log } from "../../../lib/log.ts";
import { filterInSteps, mapInSteps, type Steps } from "../../../lib/steps.ts";
import { runInSlices } from "../../../lib/time-slices.ts";
import { stackLabel } from "../../access/model/user.ts";
import type { StackRowType } from "../model/stack-events.ts";

/** Lines are written in chunks of about this many characters. */
const chunkLength = 64 * 1024;

/** The last line that was sent for each row, by its `Type` and `ID` fields. */
type Lines = Map<string, string>;

/** Reads through the caller's backend, so the stream has only what the other routes would list. */
export async function sendStackEvents(
  reply: FastifyReply,
  backend: Backend,
  stack: string,
  signal: AbortSignal,
  log: Log,
): Promise<FastifyReply> {
  let stream: OpenStream | null = null;
  let sent: Lines = new Map();
  try {
    for await (const _ of backend.stacks.watch(stack, signal)) {
      const lines = await readLines(backend, stack);
      const chunks = await runInSlices(listChanges(sent, lines));
      stream ??= openStream(reply, "application/x-ndjson", signal);
      for (const chunk of chunks) await stream.write(chunk);
      sent = lines;
    }
  } catch (error) {
    if (stream === null) throw error;
    // The client asks again, and then gets the error with its status.
    if (!(error instanceof ShoalError)) log.error({ error, stack }, "streaming a stack failed");
  } finally {
    stream?.end();
  }
  return stream === null ? reply.code(503).send() : reply;
}

/** The history is read first, so that the tasks are at least as new as a deployment's result. */
async function readLines(backend: Backend, stack: string): Promise<Lines> {
  const history = await backend.stacks.history(stack);
  const services = await runInSlices(
    filterInSteps(await backend.services.list(), ({ spec }) => spec.labels[stackLabel] === stack),
  );
  const ids = new Set(services.map(({ id }) => id));
  const tasks = await runInSlices(
    filterInSteps(await backend.tasks.list(), ({ serviceId }) => ids.has(serviceId)),
  );
  const upToDate = new Set((await backend.tasks.upToDate(tasks)).map(({ id }) => id));
  const networks = new Map((await backend.networks.list()).map((one) => [one.id, one]));
  const lines: Lines = new Map();
  const add = (type: StackRowType, id: string, object: string, rest = "") => {
    const key = `"Type":"${type}","ID":${JSON.stringify(id)}`;
    lines.set(key, `{${key},"Object":${object}${rest}}\n`);
  };
  await runInSlices(
    mapInSteps(history, (one) => add("revision", String(one.Revision), JSON.stringify(one))),
  );
  await runInSlices(
    mapInSteps(services, (one) => add("service", one.id, JSON.stringify(writeService(one)))),
  );
  await runInSlices(
    mapInSteps(tasks, (one) => {
      const rest = upToDate.has(one.id) ? ',"IsUpToDate":true' : "";
      add("task", one.id, serializeTask(one, networks), rest);
    }),
  );
  return lines;
}

function* listChanges(sent: Lines, lines: Lines): Steps<string[]> {
  const chunks: string[] = [];
  let chunk = "";
  const add = (line: string) => {
    chunk += line;
    if (chunk.length < chunkLength) return;
    chunks.push(chunk);
    chunk = "";
  };
  for (const [key, line] of lines) {
    if (sent.get(key) !== line) add(line);
    yield;
  }
  for (const key of sent.keys()) {
    if (!lines.has(key)) add(`{${key},"Object":null}\n`);
    yield;
  }
  return [...chunks, `${chunk}{"Type":"sync"}\n`];
}
