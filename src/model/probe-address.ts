/** Parses the value of the labels `shoal.health` and `shoal.ready`. */
import type { LabelParser } from "./label-parsers.ts";

/** A port on a task's loopback interface that its node checks. */
export interface ProbeAddress {
  readonly protocol: "http" | "https" | "tcp";
  readonly port: number;
  readonly path: string;
}

const pattern = /^(https?|tcp):\/\/(?:localhost|127\.0\.0\.1)?(?::(\d{1,5}))?(\/[!-~]{0,1023})?$/;
const defaultPorts = { http: 80, https: 443, tcp: 0 };

export const probeAddress: LabelParser<ProbeAddress> = {
  expected: "http://:PORT/PATH, https://:PORT/PATH or tcp://:PORT",
  parse(value) {
    const [, scheme, portText, path] = pattern.exec(value) ?? [];
    if (scheme === undefined) return undefined;
    const protocol = scheme as ProbeAddress["protocol"];
    const port = Number(portText ?? defaultPorts[protocol]);
    const isValid = port >= 1 && port <= 65_535 && (protocol !== "tcp" || path === undefined);
    return isValid ? { protocol, port, path: path ?? "/" } : undefined;
  },
};
