/** Finds plugins in Docker's plugin directories, and sends HTTP requests to them. */
import { existsSync } from "node:fs";
import { readdir, readFile, stat } from "node:fs/promises";
import { request as httpRequest } from "node:http";
import { request as httpsRequest } from "node:https";
import { connect } from "node:net";
import { join } from "node:path";
import { readText, requireResponsive } from "../../../io/user-paths/user-paths.ts";
import { errorMessage, failure } from "../../../lib/errors.ts";
import type { PluginAddress, PluginResponse, PluginTransport } from "../../plugins/plugin-host.ts";

/** @limit Containers: Response of a volume plugin, in bytes. */
const responseBytesMax: number = 4 * 1024 * 1024;
const specBytesMax: number = 64 * 1024;
const mediaType = "application/vnd.docker.plugins.v1.2+json";
const namePattern = /^\w[\w.-]{0,127}$/;

export interface PluginDirectories {
  readonly sockets: string;
  readonly specs: readonly string[];
}
const dockerDirectories: PluginDirectories = {
  sockets: "/run/docker/plugins",
  specs: ["/etc/docker/plugins", "/usr/lib/docker/plugins"],
};

export function createPluginTransport(
  directories: PluginDirectories = dockerDirectories,
): PluginTransport {
  /** Returns the path of the plugin's socket or spec file, in Docker's order of precedence. */
  async function findFile(name: string): Promise<string | null> {
    if (!namePattern.test(name)) return null;
    const candidates = (directory: string, extension: string) => [
      join(directory, `${name}.${extension}`),
      join(directory, name, `${name}.${extension}`),
    ];
    for (const path of candidates(directories.sockets, "sock")) {
      if ((await stat(path).catch(() => null))?.isSocket()) return path;
    }
    for (const directory of directories.specs) {
      for (const path of [...candidates(directory, "spec"), ...candidates(directory, "json")]) {
        const stats = await stat(path).catch(() => null);
        if (stats?.isFile() && stats.size <= specBytesMax) return path;
      }
    }
    return null;
  }

  return {
    async discover() {
      const names = new Set<string>();
      for (const directory of [directories.sockets, ...directories.specs]) {
        // Most hosts have none of these directories, and a failed listing costs far more than this.
        if (!existsSync(directory)) continue;
        for (const entry of await readdir(directory).catch(() => [])) {
          const name = entry.replace(/\.(sock|spec|json)$/, "");
          if ((await findFile(name)) !== null) names.add(name);
        }
      }
      return [...names];
    },
    async locate(name) {
      const path = await findFile(name);
      if (path === null) return null;
      if (path.endsWith(".sock")) return { socketPath: path };
      return await readSpec(path).catch((error: unknown) => {
        throw failure("invalid", `reading ${path}: ${errorMessage(error)}`, error);
      });
    },
    async post(address, method, body, timeoutMs) {
      try {
        // The path of a socket is looked up on the event loop.
        if ("socketPath" in address) await requireResponsive(address.socketPath);
      } catch (error) {
        return { kind: "unreachable", reason: errorMessage(error) };
      }
      return await post(address, method, body, timeoutMs);
    },
    isListening: (socketPath) =>
      new Promise((resolve) => {
        const socket = connect(socketPath, () => {
          socket.destroy();
          resolve(true);
        });
        socket.on("error", () => resolve(false));
      }),
  };
}

/** Reads a `.spec` file, which contains a URL, or a `.json` file with `Addr` and `TLSConfig`. */
async function readSpec(path: string): Promise<PluginAddress> {
  const text = await readFile(path, "utf8");
  const spec = path.endsWith(".json") ? lowercaseKeys(JSON.parse(text)) : { addr: text };
  const address = String(spec["addr"] ?? "").trim();
  if (address.startsWith("unix://")) return { socketPath: address.slice("unix://".length) };
  if (!/^(tcp|https?):\/\//.test(address)) {
    throw failure("invalid", "the address must start with unix://, tcp://, http:// or https://");
  }
  const url = new URL(address);
  const tlsConfig = lowercaseKeys(spec["tlsconfig"]);
  const readPem = async (option: string, field: string) =>
    tlsConfig[field] ? { [option]: await readText(String(tlsConfig[field])) } : {};
  const tls =
    url.protocol === "https:"
      ? {
          ...(await readPem("ca", "cafile")),
          ...(await readPem("cert", "certfile")),
          ...(await readPem("key", "keyfile")),
          // As in Docker, a TLSConfig without a CA file disables verification.
          rejectUnauthorized:
            spec["tlsconfig"] == null ||
            (Boolean(tlsConfig["cafile"]) && tlsConfig["insecureskipverify"] !== true),
        }
      : null;
  const port = Number(url.port || (tls === null ? 80 : 443));
  return { host: url.hostname.replace(/^\[|\]$/g, ""), port, tls };
}

function lowercaseKeys(value: unknown): Readonly<Record<string, unknown>> {
  const entries = Object.entries(value ?? {});
  return Object.fromEntries(entries.map(([key, item]) => [key.toLowerCase(), item]));
}

function post(
  address: PluginAddress,
  method: string,
  body: object,
  timeoutMs: number,
): Promise<PluginResponse> {
  const payload = `${JSON.stringify(body)}\n`;
  const tls = "tls" in address ? address.tls : null;
  return new Promise<PluginResponse>((resolve) => {
    let isConnected = false;
    const request = (tls === null ? httpRequest : httpsRequest)({
      ...address,
      ...tls,
      method: "POST",
      path: `/${method}`,
      agent: false,
      headers: {
        Accept: mediaType,
        "Content-Type": mediaType,
        "Content-Length": Buffer.byteLength(payload),
      },
    });
    const finish = (response: PluginResponse) => {
      clearTimeout(timer);
      resolve(response);
      request.destroy();
    };
    const fail = (reason: string) =>
      finish({ kind: isConnected ? "interrupted" : "unreachable", reason });
    const timer = setTimeout(() => fail(`no response within ${timeoutMs / 1000} s`), timeoutMs);
    request.on("socket", (socket) =>
      socket.once("connect", () => {
        isConnected = true;
      }),
    );
    request.on("error", (error) => fail(errorMessage(error)));
    request.on("response", (response) => {
      const chunks: Buffer[] = [];
      let bytes = 0;
      response.on("data", (chunk: Buffer) => {
        chunks.push(chunk);
        bytes += chunk.length;
        if (bytes > responseBytesMax) fail(`the response exceeds ${responseBytesMax} bytes`);
      });
      response.on("error", (error) => fail(errorMessage(error)));
      response.on("end", () => {
        const status = response.statusCode ?? 0;
        finish({ kind: "response", status, body: Buffer.concat(chunks).toString() });
      });
    });
    request.end(payload);
  }).catch((error: unknown) => ({ kind: "unreachable", reason: errorMessage(error) }));
}
