/** A client's directory of blobs: a cache of type local, or an image that is written with `--output type=oci,tar=false` (containerd's content service, lent by the client). */
import type { BlobDirectory } from "../../backend/builds.ts";
import { type RpcClient, RpcError } from "./grpc.ts";
import { decode, type EncodableOf, encode } from "./protobuf.ts";

const service = "/containerd.services.content.v1.Content";
const actions = { write: 1, commit: 2 } as const;
/** The code of gRPC for something that is there already. */
const alreadyExists = 6;
/** Bytes of a blob in one message; clients take 4 MiB. */
const pieceBytesMax: number = 1024 * 1024;

/** `id`: `local:PATH` for a cache, `export` for an output. */
export function clientDirectory(caller: RpcClient, id: string): BlobDirectory {
  const headers = { "buildkit-attachable-store-id": id };
  return {
    async *read(digest, offset) {
      const call = caller.open(`${service}/Read`, headers);
      await call.send(encode("BlobReadRequest", { digest, offset }));
      call.end();
      for await (const message of call.messages) {
        const { data } = decode("BlobReadResponse", message);
        if (data.byteLength > 0) yield data;
      }
    },
    async write({ digest, size }, bytes) {
      const call = caller.open(`${service}/Write`, headers);
      const send = (value: EncodableOf<"BlobWriteRequest">) =>
        call.send(encode("BlobWriteRequest", value));
      let ended = false;
      const answers = (async () => {
        try {
          // One comes for each message, and the status last.
          for await (const _message of call.messages);
        } catch (error) {
          if (!(error instanceof RpcError && error.code === alreadyExists)) throw error;
        } finally {
          ended = true;
        }
      })();
      // Its failure is thrown below.
      answers.catch(() => {});
      await send({ action: actions.write, ref: digest, total: size, expected: digest });
      let offset = 0;
      for await (const chunk of bytes) {
        for (let at = 0; at < chunk.byteLength && !ended; at += pieceBytesMax) {
          const data = chunk.subarray(at, at + pieceBytesMax);
          await send({ action: actions.write, offset, data });
          offset += data.byteLength;
        }
        if (ended) break;
      }
      if (!ended) {
        await send({ action: actions.commit, offset, total: size, expected: digest });
        call.end();
      }
      await answers;
    },
  };
}
