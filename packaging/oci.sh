#!/usr/bin/env bash
# Usage: oci.sh IMAGE NAME DIR
# Writes podman's single-layer IMAGE to DIR as an OCI image layout with the reference NAME.
# `podman save --format oci-archive` would drop the health check and record the build container.
# As in the output of `docker save`, an additional manifest.json makes the tar file of DIR a Docker
# archive too.
set -euo pipefail
image=$1 name=$2 dir=$3
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# add_blob TYPE FILE moves a file into the layout and prints its descriptor.
add_blob() {
  local sum
  sum=$(sha256sum <"$2" | cut -d ' ' -f 1)
  jq -cn --arg type "application/vnd.oci.image.$1" --arg digest "sha256:$sum" --argjson size "$(wc -c <"$2")" \
    '{mediaType: $type, $digest, $size}'
  mv "$2" "$dir/blobs/sha256/$sum"
}

mkdir -p "$dir/blobs/sha256"
podman save -q --format docker-archive "$image" | tar -x -C "$work"
layer_file=$(jq -er '.[0].Layers | if length == 1 then .[0] else error("the image must have one layer") end' \
  "$work/manifest.json")
gzip -9n <"$work/$layer_file" >"$work/layer"
jq -cS '{architecture, os, created, rootfs, history: [{created, created_by: "make dist"}],
  config: (.config | del(.Hostname, .Image) | .Labels |= with_entries(select(.value != ""))
    | with_entries(select(.value | IN(null, false, "", []) | not)))}' \
  "$work/$(jq -r '.[0].Config' "$work/manifest.json")" >"$work/config"
platform=$(jq -c '{architecture, os}' "$work/config")

layer=$(add_blob layer.v1.tar+gzip "$work/layer")
config=$(add_blob config.v1+json "$work/config")
jq -cn --argjson config "$config" --argjson layer "$layer" \
  '{schemaVersion: 2, mediaType: "application/vnd.oci.image.manifest.v1+json", $config, layers: [$layer]}' \
  >"$work/manifest"
manifest=$(add_blob manifest.v1+json "$work/manifest")
jq -c --arg name "$name" --argjson platform "$platform" '{schemaVersion: 2, manifests: [. + {$platform,
  annotations: {"io.containerd.image.name": $name, "org.opencontainers.image.ref.name": $name}}]}' \
  <<<"$manifest" >"$dir/index.json"
jq -cn --arg name "$name" --argjson config "$config" --argjson layer "$layer" \
  'def file: "blobs/" + (.digest | sub(":"; "/"));
  [{Config: ($config | file), RepoTags: [$name], Layers: [$layer | file]}]' >"$dir/manifest.json"
echo '{"imageLayoutVersion":"1.0.0"}' >"$dir/oci-layout"
