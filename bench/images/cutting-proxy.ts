/**
 * A TCP proxy on loopback that drops the connection after every BYTES bytes. Its arguments are PORT
 * TARGET_PORT BYTES CUTS. It exits when its stdin closes.
 */
import { connect, createServer } from "node:net";

const [port = 0, target = 0, everyBytes = 0, cutsMax = 0] = process.argv.slice(2).map(Number);
let [bytes, cuts] = [0, 0];

createServer((client) => {
  const server = connect(target, "127.0.0.1");
  client.on("error", () => {}).on("close", () => server.destroy());
  server.on("error", () => client.destroy());
  client.pipe(server).pipe(client);
  server.on("data", (chunk) => {
    bytes += chunk.length;
    if (cuts === cutsMax || bytes < (cuts + 1) * everyBytes) return;
    client.destroy();
    process.stdout.write(`cut ${++cuts}\n`);
  });
}).listen(port, "127.0.0.1", () => process.stdout.write("listening\n"));

process.stdin
  .resume()
  .on("end", () => process.stdout.write(`passed ${bytes}\n`, () => process.exit()));
