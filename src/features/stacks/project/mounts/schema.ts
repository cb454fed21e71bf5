/** The schema of the keys that describe the mounts of a Compose project. */

import { placeholderDefinition } from "../../files/schema.ts";
import {
  castableBoolean,
  either,
  list,
  listOrMap,
  map,
  record,
  type Schema,
  string,
  stringified,
  unsignedInteger,
} from "../../files/schema-types.ts";

const extensible = (keys: Record<string, Schema>): Schema => record(keys, { others: "extensions" });
const oneOf = (...allowedValues: string[]): Schema => ({ ...string, allowedValues });

const mount: Schema = {
  ...extensible({
    type: oneOf("bind", "volume", "tmpfs", "image", "npipe", "cluster"),
    source: string,
    target: string,
    read_only: castableBoolean,
    consistency: string,
    bind: extensible({
      propagation: string,
      create_host_path: castableBoolean,
      recursive: oneOf("enabled", "disabled", "writable", "readonly"),
      selinux: oneOf("z", "Z"),
    }),
    volume: extensible({ nocopy: castableBoolean, subpath: string, labels: listOrMap }),
    tmpfs: extensible({ size: { kinds: ["integer"], unsigned: true }, mode: unsignedInteger }),
    image: extensible({ subpath: string }),
  }),
  required: ["type"],
};

/** The keys of a service. */
export const mountKeys: Record<string, Schema> = {
  volumes: list(either(string, mount)),
  volumes_from: list(string),
};

/** An entry of the top-level `volumes`. */
export const volumeDefinition: Schema = {
  ...extensible({
    name: string,
    driver: string,
    driver_opts: map(stringified),
    external: either(castableBoolean, extensible({ name: string })),
    labels: listOrMap,
  }),
  placeholder: placeholderDefinition,
};
