/** `shoal system dial-stdio`: the server's end of an `ssh://` connection. */
import { connect } from "node:net";
import { failure } from "../../lib/errors.ts";
import type { CommandSpec } from "../command.ts";

export const dialStdio: CommandSpec = {
  name: "dial-stdio",
  usage: "",
  summary: "Connect standard input and output to the daemon; clients run this over SSH",
  arguments: [0, 0],
  run: async ({ cli }) => {
    const { endpoint } = cli.engine();
    if (endpoint.kind !== "unix") {
      throw failure("invalid", `dial-stdio needs a unix:// address, not ${endpoint.host}`);
    }
    const [input, socket] = [cli.input(), connect({ path: endpoint.path, allowHalfOpen: true })];
    input.pipe(socket).pipe(cli.raw.out, { end: false });
    try {
      await new Promise<void>((resolve, reject) => {
        socket.once("end", resolve).once("error", (error: NodeJS.ErrnoException) => {
          if (error.syscall !== "connect") return resolve();
          const advice = 'Is shoald running? "systemctl status shoal" on the server shows that.';
          const problem = `Cannot connect to the daemon at ${endpoint.host} (${error.code}).`;
          reject(failure("unavailable", `${problem} ${advice}`, error));
        });
      });
    } finally {
      socket.destroy();
      input.destroy();
    }
    return 0;
  },
};
