/** Networks, secrets and configs of a stack file as the requests that make them. */
import { compact } from "../service-values.ts";
import type { Part } from "./part.ts";
import type { Stack } from "./stack.ts";

export function networkBody(stack: Stack, network: Part, name: string): object {
  const ipam = network.at("ipam");
  const subnets = ipam
    .at("config")
    .list()
    .map((one) => ({ Subnet: one.at("subnet").text() }));
  return {
    Name: name,
    Driver: network.at("driver").text() || "overlay",
    Labels: stack.labels(network.at("labels").map()),
    ...compact({
      Options: network.at("driver_opts").map(),
      Internal: network.at("internal").flag(),
      Attachable: network.at("attachable").flag(),
      IPAM: compact({ Driver: ipam.at("driver").text(), Config: subnets }),
    }),
  };
}

/** A secret or config; `data` is its content in base64. */
export function fileBody(stack: Stack, file: Part, name: string, data: string): object {
  const driver = file.at("template_driver").text();
  const store = compact({ Name: file.at("driver").text(), Options: file.at("driver_opts").map() });
  return {
    Name: name,
    Labels: stack.labels(file.at("labels").map()),
    Data: data,
    ...(store.Name !== undefined && { Driver: store }),
    ...(driver !== "" && { Templating: { Name: driver } }),
  };
}
