/** Builds the create requests for the networks, secrets and configs of a stack file. */
import { omitEmpty } from "../../../specs/service-values.ts";
import type { Stack } from "./stack.ts";
import type { YamlNode } from "./yaml-node.ts";

export function networkBody(stack: Stack, network: YamlNode, name: string): object {
  const ipam = network.child("ipam");
  const subnets = ipam
    .child("config")
    .list()
    .map((entry) => ({
      Subnet: entry.child("subnet").text(),
      ...omitEmpty({
        IPRange: entry.child("ip_range").text(),
        Gateway: entry.child("gateway").text(),
        AuxiliaryAddresses: entry.child("aux_addresses").map(),
      }),
    }));
  const hasIpv4 = network.child("enable_ipv4");
  return {
    Name: name,
    Driver: network.child("driver").text() || "overlay",
    Labels: stack.labels(network.child("labels").map()),
    ...omitEmpty({
      Options: network.child("driver_opts").map(),
      Internal: network.child("internal").boolean(),
      Attachable: network.child("attachable").boolean(),
      EnableIPv6: network.child("enable_ipv6").boolean(),
      IPAM: omitEmpty({
        Driver: ipam.child("driver").text(),
        Config: subnets,
        Options: ipam.child("options").map(),
      }),
    }),
    ...(hasIpv4.isSet && { EnableIPv4: hasIpv4.boolean() }),
  };
}

/** Builds the create request for a secret or config. `data` is its content in base64. */
export function fileBody(stack: Stack, file: YamlNode, name: string, data: string): object {
  const templateDriver = file.child("template_driver").text();
  const secretDriver = omitEmpty({
    Name: file.child("driver").text(),
    Options: file.child("driver_opts").map(),
  });
  return {
    Name: name,
    Labels: stack.labels(file.child("labels").map()),
    Data: data,
    ...(secretDriver.Name !== undefined && { Driver: secretDriver }),
    ...(templateDriver !== "" && { Templating: { Name: templateDriver } }),
  };
}
