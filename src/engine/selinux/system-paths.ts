/** The paths that are never relabeled, because the host's own programs would lose access to them. */

/** A path inside one of these directories may be relabeled, unless another rule protects it. */
const systemDirectories = [
  /^\/(etc|home|media|mnt|opt|root|run|srv|tmp|var)?$/,
  /^\/var\/(backups|cache|home|lib|local|log|mail|opt|roothome|spool|tmp)$/,
  /^\/var\/lib\/(docker|docker\/volumes|containers)$/,
  /^(\/var)?\/home\/[^/]+$/,
  /^\/etc\/(default|pki|ssl|ssl\/certs|ssl\/private|sysconfig)$/,
  /^\/etc\/(fstab|group|g?shadow|hostname|hosts|machine-id|passwd|resolv\.conf|sudoers)$/,
];
/** These are protected with all their contents. */
const systemTrees = [
  /^\/(bin|boot|dev|lib|lib32|lib64|proc|sbin|sys)(\/|$)/,
  /^\/usr(?!\/(src|local\/(etc|share|src|var))\/)(\/|$)/,
  /^\/etc\/(audit|pam\.d|security|selinux|shoal|ssh|sudoers\.d|systemd)(\/|$)/,
  /^\/run\/(dbus|log|systemd|udev)(\/|$)/,
  /^\/var\/(lib\/(dpkg|rpm|selinux|systemd)|log\/(audit|journal))(\/|$)/,
  /^(\/root|\/var\/roothome|(\/var)?\/home\/[^/]+)\/\.ssh(\/|$)/,
];

/** All paths must have their symlinks resolved. */
export function isSystemPath(path: string, ownDirectories: readonly string[]): boolean {
  const contains = (outer: string, inner: string) => `${inner}/`.startsWith(`${outer}/`);
  return (
    [...systemDirectories, ...systemTrees].some((pattern) => pattern.test(path)) ||
    ownDirectories.some((own) => contains(own, path) || contains(path, own))
  );
}
