/** Builds the create requests for the networks, secrets and configs of a stack file. */
import { compact } from "../service-values.ts";
import type { Stack } from "./stack.ts";
import type { YamlNode } from "./yaml-node.ts";

export function networkBody(stack: Stack, network: YamlNode, name: string): object {
  const ipam = network.at("ipam");
  const subnets = ipam
    .at("config")
    .list()
    .map((entry) => ({ Subnet: entry.at("subnet").text() }));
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

/** Builds the create request for a secret or config. `data` is its content in base64. */
export function fileBody(stack: Stack, file: YamlNode, name: string, data: string): object {
  const templateDriver = file.at("template_driver").text();
  const secretDriver = compact({
    Name: file.at("driver").text(),
    Options: file.at("driver_opts").map(),
  });
  return {
    Name: name,
    Labels: stack.labels(file.at("labels").map()),
    Data: data,
    ...(secretDriver.Name !== undefined && { Driver: secretDriver }),
    ...(templateDriver !== "" && { Templating: { Name: templateDriver } }),
  };
}
