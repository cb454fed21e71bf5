/**
 * A disposable Debian system in a LoneNode. dpkg and the maintainer scripts write only to overlays
 * that are private to the node.
 */
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import type { LoneNode } from "./lone-node.ts";

export const enabledLink = "/etc/systemd/system/multi-user.target.wants/shoal.service";

/** Records the requests that would change a unit's state. The unit is active while /run/active exists. */
const systemctlMock = `#!/bin/sh
for word; do
  case $word in
    preset) mkdir -p "$(dirname ${enabledLink})"; exec ln -sf /lib/systemd/system/shoal.service ${enabledLink} ;;
    is-enabled) if [ -L ${enabledLink} ]; then echo enabled; exit 0; else echo disabled; exit 1; fi ;;
    is-active) exec test -e /run/active ;;
    start | restart | stop) echo "$*" | grep -o "$word .*" >> /run/requests ;;
  esac
done
`;

export class DebianHost {
  readonly #node: LoneNode;

  private constructor(node: LoneNode) {
    this.#node = node;
  }

  /**
   * Creates a host in runlevel 2 without systemd. Its policy allows every action, and the init
   * script uses the node's paths.
   */
  static async create(node: LoneNode): Promise<DebianHost> {
    for (const folder of ["/usr", "/etc", "/root", "/var/lib", "/var/cache", "/var/log"]) {
      const changes = join(node.folder, "changes", folder);
      const [upper, work] = [join(changes, "upper"), join(changes, "work")];
      for (const path of [upper, work]) await mkdir(path, { recursive: true });
      const options = `lowerdir=${folder},upperdir=${upper},workdir=${work}`;
      await node.inside("mount", "-t", "overlay", "none", "-o", options, folder);
    }
    await node.inside("mount", "-t", "tmpfs", "none", "/run");
    const host = new DebianHost(node);
    const flags = `--data-root ${node.dataRoot} --cgroup-parent ${node.cgroupParent} -H unix://${node.socket}`;
    await host.#write(
      "/etc/default/shoal",
      `SHOAL_OPTS="${flags}"\nSHOAL_LOGFILE=${node.folder}/log\n`,
    );
    await host.#write("/usr/sbin/policy-rc.d", "#!/bin/sh\n");
    await host.#write("/usr/sbin/runlevel", "#!/bin/sh\necho N 2\n");
    await host.#write(
      "/etc/dpkg/dpkg.cfg.d/zz-test",
      "no-triggers\nforce-unsafe-io\npath-include=/usr/share/doc/shoal/*\n",
    );
    return host;
  }

  async sh(commands: string): Promise<string> {
    return await this.#node.inside("sh", "-ec", commands);
  }

  async dpkg(...args: string[]): Promise<void> {
    await this.#node.inside("dpkg", ...args);
  }

  /** Returns whether each init system would start the service at boot. */
  async enabled(): Promise<{ systemd: boolean; init: boolean }> {
    return {
      systemd: (await this.#node.tryInside("test", "-L", enabledLink)).code === 0,
      init: (await this.sh("find /etc/rc2.d -name 'S*shoal'")) !== "",
    };
  }

  /** Makes the host appear to run systemd. Requests to start and stop units are written to /run/requests. */
  async mockSystemd(): Promise<void> {
    await this.sh("mkdir -p /run/systemd/system");
    await this.#write("/usr/bin/systemctl", systemctlMock);
  }

  /**
   * Repacks a package without its programs in two variants: with its maintainer scripts, and
   * without them as in earlier releases.
   */
  async smallPackages(file: string): Promise<{ current: string; earlier: string }> {
    const tree = join(this.#node.folder, "repacked");
    const [current, earlier] = [`${tree}-current.deb`, `${tree}-earlier.deb`];
    await this.sh(`dpkg-deb --raw-extract ${file} ${tree}; rm -r ${tree}/usr
dpkg-deb --build ${tree} ${current}
rm ${tree}/DEBIAN/postinst ${tree}/DEBIAN/prerm ${tree}/DEBIAN/postrm
dpkg-deb --build ${tree} ${earlier}`);
    return { current, earlier };
  }

  /** Replaces the file instead of writing through it, because it may be a symbolic link. */
  async #write(path: string, text: string): Promise<void> {
    await this.#node.inside(
      "sh",
      "-ec",
      'rm -f "$1"; printf %s "$2" > "$1"; chmod 755 "$1"',
      "sh",
      path,
      text,
    );
  }
}
