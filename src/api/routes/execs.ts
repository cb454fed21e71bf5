/** Routes for `docker exec`, which runs additional processes in a container. */

import { finished } from "node:stream";
import type { FastifyReply, FastifyRequest } from "fastify";
import type { Exec, ExecRequest, TerminalSize } from "../../backend/containers.ts";
import { clientMessage } from "../../lib/go-errors.ts";
import type { ApiContext } from "../context.ts";
import { GoJsonReader } from "../convert/go-json-reader.ts";
import { parseDetachKeys } from "../detach-keys.ts";
import { frame } from "../logs.ts";
import { connectStreams, streamContentType } from "../process-stream.ts";
import { sendEmpty, sendJson } from "../reply.ts";
import { getQuery, pathParameter, readJson } from "../request.ts";
import { getBackend, getScope } from "../request-scope.ts";
import type { RouteTable } from "../route-table.ts";
import { streamRoute } from "../stream-routes.ts";
import { readConsoleSize, readTerminalSize } from "../terminal-size.ts";
import { compareVersions, parseApiVersion } from "../version.ts";

export async function createExec(
  request: FastifyRequest,
  reply: FastifyReply,
): Promise<FastifyReply> {
  const { execs } = getBackend(request).containers;
  const exec = readExec(await readJson(request));
  parseDetachKeys(exec.detachKeys);
  const scope = getScope(request);
  const id = await (scope.createExec?.(exec) ?? execs.create(pathParameter(request, "id"), exec));
  return sendJson(reply, { Id: id }, 201);
}

export function execRoutes(routes: RouteTable, context: ApiContext): void {
  routes.post(
    "/containers/:id/exec",
    { action: "exec", resource: "container", forwarded: true, role: "deployer" },
    createExec,
  );

  streamRoute(
    routes,
    context,
    "/exec/:id/start",
    { action: "exec", resource: "exec", forwarded: true, role: "deployer" },
    async (request) => {
      const { execs } = request.backend.containers;
      const { detach, size, expectsTerminal } = readStart(await request.json());
      const { id, request: execRequest } = await execs.get(request.pathParameter("id"));
      if (detach) {
        await execs.start(id, null);
        return request.sendEmpty(200);
      }
      // As in dockerd, terminal output is framed unless the start request also sets `Tty`.
      const isRaw = execRequest.terminal && expectsTerminal;
      const client = request.open(streamContentType(isRaw, request.version));
      try {
        const hangsUp = request.query.flag("hangUp");
        const processStream = await execs.start(id, {
          size,
          ...(hangsUp && { endsWithClient: true }),
        });
        if (processStream === null) return void client.output.end();
        // A closed connection looks like the end of the input until something is written to it.
        if (hangsUp)
          finished(processStream.stream, { readable: false }, () => processStream.stream.destroy());
        const hasDetached = await connectStreams(
          processStream,
          client,
          parseDetachKeys(execRequest.detachKeys),
          execRequest.terminal && !isRaw,
        );
        if (hasDetached) execs.publishDetach(id);
      } catch (error) {
        // The response has already started, so write the error to the stream, where the Docker CLI
        // prints it.
        const text = Buffer.from(`${clientMessage(error)}\r\n`);
        client.output.end(isRaw ? text : frame(1, text));
      }
    },
  );

  routes.post(
    "/exec/:id/resize",
    { action: "attach", resource: "exec", forwarded: true, role: "deployer" },
    async (request, reply) => {
      const { execs } = getBackend(request).containers;
      await execs.resize(pathParameter(request, "id"), readTerminalSize(getQuery(request)));
      return sendEmpty(reply, 200);
    },
  );

  routes.get(
    "/exec/:id/json",
    { action: "inspect", resource: "exec", forwarded: true, role: "deployer" },
    async (request, reply) =>
      sendJson(
        reply,
        writeExec(
          await getBackend(request).containers.execs.get(pathParameter(request, "id")),
          parseApiVersion(request.originalUrl),
        ),
      ),
  );
}

function readExec(body: unknown): ExecRequest {
  const fields = GoJsonReader.root(body, "container exec", "ExecOptions");
  const parsed: ExecRequest = {
    command: fields.strings("Cmd"),
    terminal: fields.flag("Tty"),
    size: readConsoleSize(fields),
    env: fields.strings("Env"),
    workingDir: fields.text("WorkingDir"),
    user: fields.text("User"),
    privileged: fields.flag("Privileged"),
    detachKeys: fields.text("DetachKeys"),
    stdin: fields.flag("AttachStdin"),
    stdout: fields.flag("AttachStdout"),
    stderr: fields.flag("AttachStderr"),
  };
  // Older clients send these fields here, but they are redundant with the path and the start
  // request.
  fields.ignore("Detach", "Container");
  fields.rejectUnknownFields();
  return parsed;
}

function readStart(body: unknown): {
  readonly detach: boolean;
  readonly size: TerminalSize | null;
  readonly expectsTerminal: boolean;
} {
  const fields = GoJsonReader.root(body, "exec start", "ExecStartOptions");
  const parsed = {
    detach: fields.flag("Detach"),
    size: readConsoleSize(fields),
    expectsTerminal: fields.flag("Tty"),
  };
  fields.rejectUnknownFields();
  return parsed;
}

function writeExec(exec: Exec, version: string): object {
  const { id, containerId, request, state, pid } = exec;
  // Up to API 1.41 (Docker 20.10), every failure to start the process has exit code 126.
  const exitCode = exec.startFailed && compareVersions(version, "1.41") <= 0 ? 126 : exec.exitCode;
  const [entrypoint = "", ...args] = request.command;
  return {
    ID: id,
    Running: state === "running",
    ExitCode: exitCode,
    ProcessConfig: {
      tty: request.terminal,
      entrypoint,
      arguments: args,
      privileged: request.privileged,
      ...(request.user !== "" && { user: request.user }),
    },
    OpenStdin: request.stdin,
    OpenStderr: request.stderr,
    OpenStdout: request.stdout,
    CanRemove: state === "exited",
    ContainerID: containerId,
    DetachKeys: request.detachKeys,
    Pid: pid,
  };
}
