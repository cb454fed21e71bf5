/** Creates the tar archive that `docker context import` reads. */
import { tarEnd, tarFile } from "../../../../io/tar/tar-entry.ts";

/** `tlsFiles` maps `ca.pem`, `cert.pem` and `key.pem` to their content. */
export async function createContextArchive(
  userName: string,
  address: string,
  tlsFiles: Readonly<Record<string, string>>,
): Promise<Uint8Array> {
  const metadata = {
    Name: userName,
    Metadata: { Description: `Shoal user ${userName}` },
    Endpoints: { docker: { Host: `tcp://${address}`, SkipTLSVerify: false } },
  };
  const files: (readonly [string, string])[] = [
    ["meta.json", JSON.stringify(metadata)],
    ...Object.entries(tlsFiles).map(([name, text]) => [`tls/docker/${name}`, text] as const),
  ];
  const chunks: Uint8Array[] = [];
  for (const [name, text] of files) {
    const content = Buffer.from(text);
    for await (const chunk of tarFile(name, content.length, [content])) chunks.push(chunk);
  }
  return Buffer.concat([...chunks, tarEnd()]);
}
