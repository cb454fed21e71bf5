/** Splits a certificate file into its blocks, and finds those that would be lost. */

export interface PemBlock {
  readonly label: string;
  readonly pem: string;
}

const blockPattern = /-----BEGIN ([A-Z0-9 #]{1,40})-----([^-]*)-----END \1-----/g;
/** Files for other servers often have these, and no client needs them. */
const harmlessLabels = /^(\w+ PARAMETERS|(RSA )?PUBLIC KEY|(NEW )?CERTIFICATE REQUEST|X509 CRL)$/;

export function listBlocks(text: string): readonly PemBlock[] {
  return [...text.matchAll(blockPattern)].map(([, label = "", body = ""]) => ({
    label,
    pem: `-----BEGIN ${label}-----\n${body.trim().split(/\s+/).join("\n")}\n-----END ${label}-----\n`,
  }));
}

export function isCertificateBlock({ label }: PemBlock): boolean {
  return /^((TRUSTED|X509) )?CERTIFICATE$/.test(label);
}

export function isKeyBlock({ label }: PemBlock): boolean {
  return label.endsWith("PRIVATE KEY");
}

/** Returns why a block of the file cannot be used, or null. It quotes nothing of a key. */
export function findBlockProblem(text: string): string | null {
  if (/BEGIN ENCRYPTED PRIVATE KEY|Proc-Type: *4,ENCRYPTED/.test(text)) {
    return "its key is encrypted; remove the passphrase with `openssl pkey`";
  }
  const { label } =
    listBlocks(text).find(
      (block) =>
        !isCertificateBlock(block) && !isKeyBlock(block) && !harmlessLabels.test(block.label),
    ) ?? {};
  if (label !== undefined) {
    return /PKCS ?#?7|CMS/.test(label)
      ? "it has a PKCS#7 block; replace that with the output of `openssl pkcs7 -print_certs -in FILE`"
      : `it has a block of the type ${label}, which is neither a certificate nor a private key; remove it`;
  }
  // The lines of whole blocks stay, so that the message can name a line.
  const rest = text.replaceAll(blockPattern, (block) => block.replaceAll(/[^\n]+/g, ""));
  const index = rest.search(/--(BEGIN|END) [A-Z]/);
  if (index < 0) return null;
  const line = rest.slice(0, index).split("\n").length;
  return `the PEM block at line ${line} is incomplete or damaged; copy it again, with its BEGIN and END lines`;
}
