/**
 * Builds replacements for the images of the etcd, Patroni and Django examples from the host's
 * programs, because tests cannot reach a registry.
 */
import { existsSync } from "node:fs";
import { chmod, mkdtemp, rm } from "node:fs/promises";
import { join } from "node:path";
import { buildOnce } from "./build-once.ts";
import { checkout, must } from "./command.ts";
import { ldd } from "./libraries.ts";
import type { Services } from "./services.ts";

const postgres = "/usr/lib/postgresql/15";
/** script/test installs the example's release of Patroni here. */
const patroni = join(checkout, "node_modules/.cache/patroni");
export const hasEtcd: boolean = ["/usr/bin/etcd", "/usr/bin/etcdctl"].every(existsSync);
export const hasPatroni: boolean = [
  join(patroni, "requirements.txt"),
  "/usr/sbin/haproxy",
  `${postgres}/bin/postgres`,
].every(existsSync);
export const pythonPackages = "/usr/lib/python3/dist-packages";
export const hasDjango: boolean = [
  `${pythonPackages}/django`,
  `${pythonPackages}/psycopg2`,
  "/usr/bin/gunicorn",
].every(existsSync);

/** `add` copies files into the working directory, with the shared libraries that they need. */
const prelude = `add() {
  cp -L --parents "$@" $(${ldd} "$@" 2>/dev/null | grep -o '/lib[^ :]*\\.so[^ :]*' | grep -v 'python\\|postgresql' | sort -u) .
}`;

export function importEtcd(services: Services): Promise<void> {
  const script = "add /usr/bin/etcd /usr/bin/etcdctl /bin/busybox";
  return importImage(services, "etcd:test", script, ['CMD ["/usr/bin/etcd"]']);
}

export function importHaproxy(services: Services, name: string): Promise<void> {
  const command = ["/usr/sbin/haproxy", "-W", "-db", "-f", "/usr/local/etc/haproxy/haproxy.cfg"];
  const changes = [`CMD ${JSON.stringify(command)}`, "USER 99", "STOPSIGNAL SIGUSR1"];
  return importImage(services, name, "add /usr/sbin/haproxy", changes);
}

/** Imports a base image for the example's Dockerfile. It already has Patroni, so its apt-get and pip do nothing. */
export function importPatroniBase(services: Services, name: string): Promise<void> {
  const script = `
library=$(/usr/bin/python3 -c 'import os; print(os.path.dirname(os.__file__))')
tar -c -C / --exclude='config-3*' --exclude=test --exclude=tests $library 2>/dev/null | tar -x
cp -r ${patroni} patroni
add /usr/bin/python3 /lib/*-linux-gnu/lib{pthread.so.0,dl.so.2,rt.so.1,resolv.so.2} /bin/busybox $(find $library -name '*.cpython-*.so')
add ${postgres}/bin/{postgres,initdb,psql,pgbench,pg_{ctl,isready,basebackup,controldata,rewind,waldump}}
add ${postgres}/lib/{plpgsql,dict_snowball,libpqwalreceiver}.so
cp -rL --parents /usr/share/postgresql/15/{*.*,extension,timezonesets,tsearch_data} /usr/share/zoneinfo/UTC .
mkdir -p etc tmp var/lib/postgresql/data var/run/postgresql
for applet in $(/bin/busybox --list); do [ -e bin/$applet ] || ln -s busybox bin/$applet; done
echo '#!/bin/sh' | tee bin/apt-get bin/pip >bin/locale
chmod 755 bin/apt-get bin/pip bin/locale
printf 'root:x:0:0::/:/bin/sh\\npostgres:x:999:999::/var/lib/postgresql:/bin/sh\\n' >etc/passwd
printf 'root:x:0:\\npostgres:x:999:\\n' >etc/group
chown -R 999:999 var/lib/postgresql
chmod 1777 tmp var/run/postgresql var/lib/postgresql/data`;
  const path = `${postgres}/bin:/patroni/bin:/usr/bin:/bin`;
  return importImage(services, name, script, [`ENV PATH=${path} PYTHONPATH=/patroni TZ=UTC`]);
}

/**
 * Builds the base image of the Django example's Dockerfile in `directory`, and returns the arguments
 * of the `docker import` command. It already has Debian's packages, so its apt-get does nothing.
 */
export async function buildDjangoBase(directory: string): Promise<readonly string[]> {
  const script = `
library=$(/usr/bin/python3 -c 'import os; print(os.path.dirname(os.__file__))')
packages=$(echo ${pythonPackages}/{django,asgiref,pytz,sqlparse,psycopg2,pkg_resources,gunicorn*})
tar -c -C / --exclude='config-3*' --exclude=test --exclude=contrib --exclude='*.po' $library $packages 2>/dev/null | tar -x
add /usr/bin/{python3,env,gunicorn} /bin/busybox /usr/share/zoneinfo/{UTC,*.zi,*.tab} $(find $library $packages -name '*.cpython-*.so')
mkdir -p etc tmp
for applet in $(/bin/busybox --list); do [ -e bin/$applet ] || ln -s busybox bin/$applet; done
echo '#!/bin/sh' >bin/apt-get
chmod 755 bin/apt-get
printf 'root:x:0:0::/:/bin/sh\\nnobody:x:65534:65534::/nonexistent:/bin/false\\n' >etc/passwd
printf 'root:x:0:\\nnogroup:x:65534:\\n' >etc/group
chmod 1777 tmp`;
  return ["import", await buildArchive(directory, script), "debian:12-slim"];
}

/** Builds the base image of the tutorial, and returns its path. Its pip finds the packages installed. */
export function buildPythonBase(directory: string): Promise<string> {
  const names =
    "flask,werkzeug,jinja2,markupsafe,itsdangerous,click,redis,async_timeout,packaging,gunicorn,pip,setuptools,pkg_resources";
  const script = `
library=$(/usr/bin/python3 -c 'import os; print(os.path.dirname(os.__file__))')
packages=$(for name in {${names}}; do find ${pythonPackages} -maxdepth 1 -iname $name -o -iname "$name-*-info"; done)
tar -c -C / --exclude='config-3*' --exclude=test --exclude=EXTERNALLY-MANAGED $library $packages 2>/dev/null | tar -x
add /usr/bin/{python3,pip,gunicorn} /bin/busybox $(find $library $packages -name '*.cpython-*.so')
mkdir -p etc tmp root
for applet in $(/bin/busybox --list); do [ -e bin/$applet ] || ln -s busybox bin/$applet; done
printf '[global]\\nno-index = true\\ndisable-pip-version-check = true\\n' >etc/pip.conf
echo root:x:0:0::/root:/bin/sh >etc/passwd
echo root:x:0: >etc/group
chmod 1777 tmp`;
  return buildArchive(directory, script);
}

/** Archives the files that a bash script creates in its working directory, and returns the path. */
async function buildArchive(directory: string, script: string): Promise<string> {
  const folder = await mkdtemp(join(directory, "image-"));
  // The tutorial imports the archive as a user who is not root.
  await chmod(folder, 0o755);
  await buildOnce(script, folder, async (into) => {
    const root = await mkdtemp(join(into, "root-"));
    const archive = "chmod 755 .; tar -cf ../image.tar .";
    await must("bash", ["-ec", `${prelude}\ncd ${root}\n${script}\n${archive}`]);
    await rm(root, { recursive: true });
  });
  return join(folder, "image.tar");
}

/** Imports the files that a bash script creates in its working directory on the manager. */
async function importImage(
  services: Services,
  name: string,
  script: string,
  changes: readonly string[],
): Promise<void> {
  const tar = await buildArchive(services.swarm.storage, script);
  await services.docker("import", ...changes.flatMap((change) => ["--change", change]), tar, name);
  await rm(tar);
}
