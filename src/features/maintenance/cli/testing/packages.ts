/** Builds packages that have the metadata of real ones, and no files. */
import { gzipSync } from "node:zlib";
import { packTar } from "modern-tar";

export async function buildDeb(
  name: string,
  version: string,
  architecture: string,
): Promise<Buffer> {
  const body = `Package: ${name}\nVersion: ${version}\nArchitecture: ${architecture}\n`;
  const control = await packTar([{ header: { name: "./control", size: body.length }, body }]);
  const member = (file: string, data: Buffer) => [
    Buffer.from(`${file.padEnd(48)}${String(data.length).padEnd(10)}\`\n`),
    data,
    Buffer.alloc(data.length % 2, "\n"),
  ];
  return Buffer.concat([
    Buffer.from("!<arch>\n"),
    ...member("debian-binary", Buffer.from("2.0\n")),
    ...member("control.tar.gz", gzipSync(control)),
    ...member("data.tar.gz", gzipSync(await packTar([]))),
  ]);
}

export function buildRpm(name: string, version: string, architecture: string): Buffer {
  const words = (...values: number[]) =>
    Buffer.from(values.map((value) => value.toString(16).padStart(8, "0")).join(""), "hex");
  const header = (fields: readonly (readonly [number, string])[]) => {
    let data = "";
    const entries = fields.map(([tag, value]) => {
      const offset = data.length;
      data += `${value}\0`;
      return words(tag, 6, offset, 1);
    });
    return [words(0x8eade801, 0, fields.length, data.length), ...entries, Buffer.from(data)];
  };
  return Buffer.concat([
    words(0xedabeedb),
    Buffer.alloc(92),
    ...header([[269, "sha1"]]),
    Buffer.alloc(3),
    ...header([
      [1000, name],
      [1001, version],
      [1022, architecture],
    ]),
  ]);
}
