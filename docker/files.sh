#!/bin/sh
# Usage: files.sh DEST MINIKAFKA BUSYBOX BASH
# Lays out the image's file system: DEST/root is owned by root and DEST/user by the broker user.
# Paths match the Apache Kafka and Confluent images. Set EMULATOR to run binaries of another
# architecture.
set -eu
here=$(cd "$(dirname "$0")" && pwd)
dest=$1 minikafka=$2 busybox=$3 bash=$4
root=$dest/root user=$dest/user
mkdir -p "$root/bin" "$root/sbin" "$root/usr/bin" "$root/usr/sbin" "$root/usr/lib/minikafka" "$root/etc" "$root/opt" \
  "$root/var/lib" "$root/mnt" "$root/home" "$root/root"
mkdir -m 1777 "$root/tmp"
install -m 755 "$minikafka" "$root/usr/bin/minikafka"
install -m 755 "$busybox" "$root/bin/busybox"
install -m 755 "$bash" "$root/usr/lib/minikafka/bash"
${EMULATOR:-} "$busybox" --list-full | while read -r applet; do
  case $applet in */sh | */ash | */bash | */busybox | linuxrc) continue ;; esac
  [ -d "$root/${applet%/*}" ] || mkdir -p "$root/${applet%/*}"
  ln -s /bin/busybox "$root/$applet"
done
# The binary acts as an init process when a shell is PID 1; see cli/server/shell_linux.go.
ln -s /usr/bin/minikafka "$root/bin/sh"
ln -s /usr/bin/minikafka "$root/bin/bash"
printf 'root:x:0:0:root:/root:/bin/sh\nappuser:x:1000:1000::/home/appuser:/bin/bash\n' >"$root/etc/passwd"
printf 'root:x:0:\nappuser:x:1000:\n' >"$root/etc/group"

# These become /home/appuser, /opt/kafka, /etc/kafka, /etc/confluent, /var/lib/kafka and /mnt/shared.
mkdir -p "$user/home" "$user/kafka/bin" "$user/kafka/config" "$user/etc-kafka/secrets" "$user/etc-confluent/docker" "$user/data/data" "$user/shared/config"
for script in run ensure configure launch bash-config; do cp -p "$here/scripts/$script" "$user/etc-confluent/docker/"; done
ln -s /etc/confluent/docker "$user/etc-kafka/docker"
cp "$here/scripts/kafka.properties" "$user/etc-kafka/kafka.properties"
ln -s /etc/kafka/kafka.properties "$user/kafka/config/server.properties"
${EMULATOR:-} "$minikafka" tools | while read -r tool; do
  ln -s minikafka "$root/usr/bin/$tool"
  ln -s /usr/bin/minikafka "$user/kafka/bin/$tool.sh"
done
chmod -R g=u "$user" # allow running as any UID with group 0
