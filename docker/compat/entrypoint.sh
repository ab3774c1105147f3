#!/usr/lib/minikafka/bash
# Stands in for the entry points of other images, which run their arguments.
exec "${@:-/etc/kafka/docker/run}"
