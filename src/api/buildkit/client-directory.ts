/**
 * Accesses a blob directory on the client through containerd's content service, which the client
 * exposes in its session. Used for caches of type local and for `--output type=oci,tar=false`.
 */
import type { BlobDirectory } from "../../backend/builds.ts";
import { type RpcClient, RpcError } from "./grpc.ts";
import { decode, type Encodable, encode } from "./protobuf.ts";

const service = "/containerd.services.content.v1.Content";
const actions = { write: 1, commit: 2 } as const;
/** The gRPC status code ALREADY_EXISTS. */
const alreadyExists = 6;
/** The maximum number of blob bytes per message. Clients accept messages of up to 4 MiB. */
const chunkBytesMax: number = 1024 * 1024;

/** Opens the directory `id`, which is `local:PATH` for a cache and `export` for an output. */
export function clientDirectory(client: RpcClient, id: string): BlobDirectory {
  const headers = { "buildkit-attachable-store-id": id };
  return {
    async *read(digest, offset) {
      const call = client.open(`${service}/Read`, headers);
      await call.send(encode("BlobReadRequest", { digest, offset }));
      call.end();
      for await (const message of call.messages) {
        const { data } = decode("BlobReadResponse", message);
        if (data.byteLength > 0) yield data;
      }
    },
    async write({ digest, size }, bytes) {
      const call = client.open(`${service}/Write`, headers);
      const send = (value: Encodable<"BlobWriteRequest">) =>
        call.send(encode("BlobWriteRequest", value));
      let hasCallEnded = false;
      const responses = (async () => {
        try {
          // The client sends one response per message, followed by the status.
          for await (const _message of call.messages);
        } catch (error) {
          if (!(error instanceof RpcError && error.code === alreadyExists)) throw error;
        } finally {
          hasCallEnded = true;
        }
      })();
      // Prevents an unhandled rejection. The promise is awaited below.
      responses.catch(() => {});
      await send({ action: actions.write, ref: digest, total: size, expected: digest });
      let offset = 0;
      for await (const chunk of bytes) {
        for (
          let position = 0;
          position < chunk.byteLength && !hasCallEnded;
          position += chunkBytesMax
        ) {
          const data = chunk.subarray(position, position + chunkBytesMax);
          await send({ action: actions.write, offset, data });
          offset += data.byteLength;
        }
        if (hasCallEnded) break;
      }
      if (!hasCallEnded) {
        await send({ action: actions.commit, offset, total: size, expected: digest });
        call.end();
      }
      await responses;
    },
  };
}
