/** Test cases for the mount and device fields of `HostConfig`. */
import { type Fields, under } from "../../../conformance/request-fields/fields.ts";
import { hostDirectory, type Row, row, type Subject } from "./row.ts";

const mount = (fields: Fields) => under("Mounts[].", fields);
const context = (fields: Fields) => ({ with: under("HostConfig.Mounts[].", fields) });
const bind = { Type: "bind", Source: hostDirectory, Target: "/m" };
const anonymous = { Type: "volume", Target: "/etc" };
const mountLine = "grep ' /m ' /proc/self/mountinfo";
const gpus = (fields: Fields) => under("DeviceRequests[].", fields);

async function volumeOf({ node, inspect }: Subject): Promise<string> {
  const name = JSON.parse(await inspect("Mounts.0.Name")) as string;
  return (await node.call("GET", `/volumes/${name}`)).text;
}

export const mountRows: readonly Row[] = [
  row({ Binds: [`${hostDirectory}/file:/f:ro`] }, "cat /f; touch /f", /^host\n.*Read-only/),
  row(mount({ ...bind, ReadOnly: true }), "cat /m/file; touch /m/file", /^host\n.*Read-only/),
  row(mount({ "BindOptions.Propagation": "rslave" }), mountLine, /master:/, context(bind)),
  row(
    mount({ "BindOptions.NonRecursive": true }),
    "grep -c ' /m' /proc/mounts",
    /^1$/,
    context(bind),
  ),
  row(
    mount({ "BindOptions.ReadOnlyNonRecursive": true }),
    "touch /m/sub/a && echo written",
    /^written$/,
    context({ ...bind, ReadOnly: true }),
  ),
  row(
    mount({ "BindOptions.CreateMountpoint": true }),
    mountLine,
    /\/created /,
    context({ ...bind, Source: `${hostDirectory}/created` }),
  ),
  row(
    mount({ "VolumeOptions.NoCopy": true }),
    "ls /etc/passwd",
    /No such file/,
    context(anonymous),
  ),
  row(mount({ "VolumeOptions.Labels": { a: "b" } }), volumeOf, /"a":"b"/, context(anonymous)),
  row(
    mount({
      "VolumeOptions.DriverConfig.Name": "local",
      "VolumeOptions.DriverConfig.Options": { type: "tmpfs", device: "tmpfs", o: "size=3m" },
    }),
    mountLine,
    /size=3072k/,
    // `local` is the only driver, and therefore the default.
    { ...context({ Type: "volume", Target: "/m" }), noControl: true },
  ),
  row({ VolumeDriver: "local" }, volumeOf, /"Driver":"local"/, {
    with: { Volumes: { "/m": {} } },
    noControl: true,
  }),
  row(
    mount({ "VolumeOptions.Subpath": "sub" }),
    "cat /m/file",
    /^peer$/,
    context({ Type: "volume", Source: "shared", Target: "/m" }),
  ),
  row(
    mount({ "ImageOptions.Subpath": "bin" }),
    "ls /m/busybox",
    /^\/m\/busybox$/,
    context({ Type: "image", Source: "other", Target: "/m" }),
  ),
  row(
    mount(under("TmpfsOptions.", { SizeBytes: 2 ** 21, Mode: 0o700, Options: [["exec"]] })),
    mountLine,
    /^(?!.*noexec).*size=2048k,mode=700/,
    context({ Type: "tmpfs", Target: "/m" }),
  ),
  row({ Tmpfs: { "/m": "size=2m" } }, mountLine, /tmpfs.*size=2048k/),
  row({ VolumesFrom: ["peer"] }, "cat /shared/sub/file", /^peer$/),
  row({ ReadonlyRootfs: true }, "touch /a", /Read-only/),
  row({ MaskedPaths: ["/etc/group"] }, "wc -c </etc/group", /^0$/),
  row({ ReadonlyPaths: ["/tmp"] }, "touch /tmp/a", /Read-only/),
  // Major number 60 has no driver, so an open that the cgroup permits fails with ENXIO.
  row(
    under("Devices[].", {
      PathOnHost: `${hostDirectory}/device`,
      PathInContainer: "/dev/mine",
      CgroupPermissions: "r",
    }),
    "true </dev/mine; true >/dev/mine",
    /No such device.*\n.*not permitted/,
  ),
  row(
    { DeviceCgroupRules: ["c 60:0 r"] },
    "busybox mknod /dev/a c 60 0; true </dev/a",
    /No such device/,
  ),
  row(gpus({ Driver: "cdi", DeviceIDs: ["nvidia.com/gpu=1"] }), "echo $GPU0$GPU1", /^second$/),
  row(gpus({ Count: 1, Capabilities: [["gpu"]] }), "echo $GPU0$GPU1", /^first$/),
];
