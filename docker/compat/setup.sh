#!/usr/lib/minikafka/bash
# Applies the mounts that Bitnami's image processes before it starts the broker.

# Configs may name a mounted file by either path. The broker finds server.properties by itself.
for file in /bitnami/kafka/config/*; do
  [ ! -e "$file" ] || [ "${file##*/}" = server.properties ] || cp -LR "$file" /opt/kafka/config/ ||
    echo "failed to copy $file to /opt/bitnami/kafka/config; refer to it by its mounted path" >&2
done

marker=/bitnami/kafka/.user_scripts_initialized
if [ -d /docker-entrypoint-initdb.d ] && [ ! -e $marker ]; then
  for file in /docker-entrypoint-initdb.d/*.sh; do
    if [ -x "$file" ]; then
      "$file" || { echo "init script $file failed" >&2; exit 1; }
    elif [ -e "$file" ]; then
      . "$file"
    fi
  done
  touch $marker || echo "failed to create $marker; the init scripts will run again" >&2
fi
