#!/usr/bin/env bash
# Writes the root file system of the image "app" to the tar archive $1, using Debian's packages.
# It contains only the programs that stack.yml runs and their libraries, because emulated guests load images slowly.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT
debian=$work/debian root=$work/root
unshare --mount --propagation private \
  mmdebstrap --quiet --variant=extract --include=postgresql-15,socat,busybox-static bookworm "$debian"

mkdir -m 755 "$root"
mkdir -p "$root"/{bin,dev,etc,tmp,data,www/cgi-bin}
chmod 1777 "$root/tmp"
copy() { (cd "$debian" && cp -rL --parents "${@#/}" "$root"); }
loader=/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2
for program in /usr/lib/postgresql/15/bin/{postgres,initdb,psql} /usr/bin/socat; do
  mapfile -t libraries < <(chroot "$debian" $loader --list "$program" | awk '$2 == "=>" && $1 !~ /^\// { print $3 }')
  copy "$program" "${libraries[@]}"
done
install -D "$debian$loader" "$root/lib64/ld-linux-x86-64.so.2"
copy /bin/busybox /usr/share/postgresql/15 /usr/lib/postgresql/15/lib/{plpgsql,dict_snowball}.so /usr/share/zoneinfo/UTC
chroot "$root" /bin/busybox --install -s /bin
printf 'root:x:0:0::/:/bin/sh\npostgres:x:70:70::/data:/bin/sh\n' > "$root/etc/passwd"
printf 'root:x:0:\npostgres:x:70:\n' > "$root/etc/group"

chown 70:70 "$root/data"
install -m 666 /dev/null "$root/dev/null"
env -i TZ=UTC "$(command -v chroot)" --userspec=70:70 "$root" \
  /usr/lib/postgresql/15/bin/initdb -D /data --auth=trust --no-locale --no-sync --wal-segsize=1 > /dev/null
rm "$root/dev/null"
echo "host all all all trust" >> "$root/data/pg_hba.conf"
cat >> "$root/data/postgresql.conf" <<'END'
listen_addresses = '*'
unix_socket_directories = '/tmp'
shared_buffers = 16MB
jit = off
autovacuum = off
END

cat > "$root/www/cgi-bin/database" <<'END'
#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
/usr/lib/postgresql/15/bin/psql 'host=db user=postgres sslmode=disable gssencmode=disable' -Atc 'select 6 * 7' 2>&1
END
cat > "$root/www/cgi-bin/engine" <<'END'
#!/bin/sh
printf 'Content-Type: text/plain\r\n\r\n'
printf 'GET /info HTTP/1.0\r\n\r\n' | /usr/bin/socat -t 60 - UNIX-CONNECT:/var/run/docker.sock,shut-none 2>&1
END
chmod 755 "$root"/www/cgi-bin/*
tar -C "$root" --numeric-owner -cf "$1" .
