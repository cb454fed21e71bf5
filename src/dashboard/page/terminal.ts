/** Runs an exec process in a container, and connects it to an xterm.js terminal. */
import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import { apiRequest } from "./engine.ts";
import { getToken, shellProtocol } from "./session.ts";

export interface TerminalOptions {
  /** The path of the container in the API. */
  readonly containerPath: string;
  readonly command: readonly string[];
  readonly user: string;
  /** Closes the connection and removes the terminal. */
  readonly signal: AbortSignal;
}

/** Resolves with a description of how the session ended. The output remains until `signal` aborts. */
export async function runTerminal(element: HTMLElement, options: TerminalOptions): Promise<string> {
  const { containerPath, command, user, signal } = options;
  signal.throwIfAborted();
  const terminal = openTerminal(element, signal);
  const { Id } = await apiRequest<{ Id: string }>("POST", `${containerPath}/exec`, {
    Cmd: command,
    User: user,
    Env: ["TERM=xterm-256color"],
    Tty: true,
    ConsoleSize: [terminal.rows, terminal.cols],
    AttachStdin: true,
    AttachStdout: true,
    AttachStderr: true,
  });
  terminal.onResize(({ rows, cols }) => {
    // A resize fails only if the process is not running, which the terminal shows anyway.
    apiRequest("POST", `/exec/${Id}/resize?h=${rows}&w=${cols}`).catch(() => {});
  });
  if (!signal.aborted) await connect(terminal, Id, signal);
  const state = await apiRequest<{ ExitCode: number | null }>("GET", `/exec/${Id}/json`).catch(
    () => null,
  );
  return signal.aborted || state?.ExitCode == null
    ? "The connection is closed."
    : `The process exited with code ${state.ExitCode}.`;
}

function openTerminal(element: HTMLElement, signal: AbortSignal): Terminal {
  // A container's output is untrusted, so the hyperlinks in it do nothing.
  const terminal = new Terminal({ fontSize: 13, linkHandler: { activate: () => {} } });
  // The shell needs Tab, so Shift+Tab moves the focus out of the terminal.
  terminal.attachCustomKeyEventHandler(({ key, shiftKey }) => !(key === "Tab" && shiftKey));
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(element);
  fit.fit();
  terminal.focus();
  const observer = new ResizeObserver(() => fit.fit());
  observer.observe(element);
  signal.addEventListener("abort", () => {
    observer.disconnect();
    terminal.dispose();
  });
  return terminal;
}

/** Copies data between the terminal and the exec process until the WebSocket closes. */
function connect(terminal: Terminal, execId: string, signal: AbortSignal): Promise<void> {
  // A browser cannot add headers to a WebSocket request, so the token is sent as a subprotocol.
  const url = `${location.origin.replace(/^http/, "ws")}/shell/${execId}`;
  const socket = new WebSocket(url, [shellProtocol, getToken()]);
  socket.binaryType = "arraybuffer";
  socket.addEventListener("open", () => {
    const encoder = new TextEncoder();
    terminal.onData((text) => socket.send(encoder.encode(text)));
    terminal.onBinary((text) => socket.send(Uint8Array.from(text, (byte) => byte.charCodeAt(0))));
  });
  socket.addEventListener("message", ({ data }) => terminal.write(new Uint8Array(data)));
  signal.addEventListener("abort", () => socket.close());
  return new Promise((resolve) => socket.addEventListener("close", () => resolve()));
}
