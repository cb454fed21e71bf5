/** Decides whether a task listens where the HTTP proxies, or the clients that have woken it, will connect. */
import { holdMsMax } from "../features/sleep/model/limits.ts";
import {
  notReadyError,
  type StartHealth,
  type TaskError,
  wrongPortError,
} from "../model/task-reason.ts";
import { otherPortsMsMax } from "./limits.ts";

/** A listening socket. `host` is its address as the kernel prints it in /proc/PID/net/tcp. */
export interface Listener {
  readonly host: string;
  readonly port: number;
}

const listedPortsMax = 5;

/** The kernel prints the bytes in reverse order, and ends an IPv4-mapped address with them. */
export function toKernelHex(address: string): string {
  const bytes = address.split(".").map((part) => Number(part).toString(16).padStart(2, "0"));
  return bytes.reverse().join("").toUpperCase();
}

/** Returns why the proxies could not connect to one of the ports at `address`, or null. */
export function findListenProblem(
  listeners: readonly Listener[],
  ports: readonly number[],
  address: string,
  health: StartHealth,
): TaskError | null {
  const own = toKernelHex(address);
  const reachable = listeners.filter(({ host }) => /^0+$/.test(host) || host.endsWith(own));
  const port = ports.find((number) => !reachable.some((listener) => listener.port === number));
  if (port === undefined) return null;
  if (listeners.some((listener) => listener.port === port)) {
    const detail = `it listens on port ${port} only at one address, such as localhost or its host name; make it listen on 0.0.0.0`;
    return wrongPortError(detail, health);
  }
  const others = [...new Set(reachable.map((listener) => listener.port))].sort((a, b) => a - b);
  const detail = `it does not listen on port ${port} of the label shoal.http`;
  if (others.length === 0) return notReadyError(detail);
  return wrongPortError(`${detail}, but on ${others.slice(0, listedPortsMax).join(", ")}`, health);
}

/**
 * Returns why the clients that wait for a task would be refused, or null. The wait ends, because a
 * service that worked without the label must not stay unready for a port that it never opens.
 */
export function findWakeProblem(
  listeners: readonly Listener[],
  publishedPorts: readonly number[],
  waitedMs: number,
): string | null {
  if (waitedMs >= holdMsMax) return null;
  const reachable = listeners.filter(({ host }) => !isLoopback(host));
  const port = publishedPorts.find((number) => !reachable.some((one) => one.port === number));
  if (port === undefined && reachable.length > 0) return null;
  const servesOne = reachable.some((one) => publishedPorts.includes(one.port));
  if (servesOne && waitedMs >= otherPortsMsMax) return null;
  const subject = port === undefined ? "any TCP port" : `its published port ${port}`;
  const hint = listeners.some((one) => one.port === port) ? ", except at localhost" : "";
  return `it does not listen on ${subject} yet${hint}, and its clients wait for that`;
}

/** Matches 127.0.0.0/8, also mapped to IPv6, and ::1. */
function isLoopback(host: string): boolean {
  return /^(0{16}FFFF0000)?\w{6}7F$|^0{24}01000000$/.test(host);
}
