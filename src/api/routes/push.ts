/** Handles `POST /images/{name}/push`. */
import type { FastifyReply, FastifyRequest } from "fastify";
import type { PullProgress, PushedTag } from "../../model/registry.ts";
import type { ApiContext } from "../context.ts";
import { writeProgress } from "../convert/progress.ts";
import { clientSignal } from "../reply.ts";
import { getQuery } from "../request.ts";
import { getBackend } from "../request-scope.ts";
import { sendLines } from "../stream-lines.ts";
import { getCredentials } from "./registry.ts";

export async function pushRoute(
  name: string,
  request: FastifyRequest,
  reply: FastifyReply,
  { closing }: ApiContext,
): Promise<FastifyReply> {
  const signal = clientSignal(request, reply, closing);
  const lines = getBackend(request).registry.push({
    name,
    tag: getQuery(request).get("tag") || null,
    credentials: getCredentials(request),
    signal,
  });
  return await sendLines(lines, writeLine, signal, reply);
}

function writeLine(line: PullProgress | PushedTag): string {
  if (!("digest" in line)) return writeProgress(line);
  // Clients read these fields to sign the pushed image.
  const aux = { Tag: line.tag, Digest: line.digest, Size: line.size };
  return `${JSON.stringify({ progressDetail: {}, aux })}\n`;
}
