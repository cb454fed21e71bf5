import { describe, expect, test } from "vitest";
import { readContainerMounts } from "./binds.ts";
import { GoJsonReader } from "./go-json-reader.ts";

function mountsOf(host: object, volumes: object = {}, driver = "") {
  const reader = (value: object) => GoJsonReader.root(value, "container create", "T");
  return readContainerMounts(reader({ Volumes: volumes }), reader(host), driver);
}

describe("readContainerMounts", () => {
  const binds: readonly (readonly [string, object])[] = [
    [
      "/a/../b:/c/",
      { kind: "bind", source: "/b", target: "/c", readOnly: false, createSource: true },
    ],
    ["/a:/b:ro,z,rslave,cached", { readOnly: true, propagation: "rslave" }],
    ["data:/b:ro", { kind: "volume", source: "data", readOnly: true, volume: null }],
    ["data:/b:nocopy", { volume: { noCopy: true } }],
    ["/b", { kind: "volume", source: null, target: "/b" }],
  ];
  test.each(binds)("parses the bind %s", (bind, expected) => {
    expect(mountsOf({ Binds: [bind] })).toMatchObject([expected]);
  });

  test("passes tmpfs options through unchanged", () => {
    expect(mountsOf({ Tmpfs: { "/t": "size=2m,mode=1770,exec", "/u": "" } })).toMatchObject([
      { kind: "tmpfs", target: "/t", tmpfsOptions: ["size=2m", "mode=1770", "exec"] },
      { kind: "tmpfs", target: "/u", tmpfsOptions: [] },
    ]);
  });

  test("adds anonymous volumes where nothing else is mounted", () => {
    const mounts = mountsOf({ Binds: ["/x:/a"] }, { "/a": {}, "/b": {} }, "local");
    expect(mounts).toMatchObject([
      { kind: "bind", target: "/a" },
      { kind: "volume", source: null, target: "/b", volume: { driver: { name: "local" } } },
    ]);
  });

  test("an anonymous volume can be read-only", () => {
    const mounts = mountsOf({ Mounts: [{ Type: "volume", Target: "/a", ReadOnly: true }] });
    expect(mounts).toMatchObject([{ kind: "volume", source: null, readOnly: true }]);
  });

  const refusals: readonly (readonly [string, object])[] = [
    ["Duplicate mount point: /d", { Binds: ["/tmp:/d", "/var:/d"] }],
    ["Duplicate mount point: /d", { Binds: ["/tmp:/d"], Tmpfs: { "/d/": "" } }],
    ["invalid volume specification: '/a:ro'", { Binds: ["/a:ro"] }],
    ["invalid volume specification: ':/a'", { Binds: [":/a"] }],
    ["invalid mode: rw,ro", { Binds: ["/a:/b:rw,ro"] }],
    ["field VolumeOptions must not be specified", { Binds: ["/a:/b:nocopy"] }],
    ["destination can't be '/'", { Binds: ["/a:/"] }],
    ["mount path must be absolute", { Binds: ["/a:b"] }],
    ["If you intended to pass a host directory, use absolute path", { Binds: ["./x:/b"] }],
    [
      "must not be longer than 255 characters",
      {
        Mounts: [
          {
            Type: "volume",
            Source: "vol",
            Target: "/a",
            VolumeOptions: { DriverConfig: { Name: "d".repeat(256) } },
          },
        ],
      },
    ],
    [
      'invalid mount config for type "odd": mount type unknown',
      { Mounts: [{ Type: "odd", Target: "/x" }] },
    ],
    ["mounts of type npipe are not supported", { Mounts: [{ Type: "npipe", Target: "/x" }] }],
    ["cannot mix ImageOptions", { Mounts: [{ Type: "volume", Target: "/x", ImageOptions: {} }] }],
    ['type "bind": field Source must not be empty', { Mounts: [{ Type: "bind", Target: "/x" }] }],
    ['type "volume": field Target must not be empty', { Mounts: [{ Type: "volume" }] }],
    ['Invalid tmpfs option ["foo" "1"]', { Tmpfs: { "/t": "foo=1" } }],
  ];
  test.each(refusals)("fails with %s", (message, host) => {
    expect(() => mountsOf(host)).toThrow(message);
  });
});
