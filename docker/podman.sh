# Source this file to run podman where ulimits cannot be raised and no cgroup manager runs, such as
# CI and nested containers. It points CONTAINERS_CONF at a temporary file, which cleanup_podman
# removes.
podman_conf=$(mktemp)
cat >"$podman_conf" <<'CONF'
[containers]
default_ulimits = ["nofile=20000:20000", "nproc=32768:32768"]
[network]
network_backend = "netavark"
# The bridge of a podman that uses CNI keeps its route to the default subnet, even without containers.
default_subnet = "10.213.0.0/16"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
CONF
export CONTAINERS_CONF=$podman_conf

cleanup_podman() { rm -f "$podman_conf"; }

# need_podman installs podman and the programs that the configuration above requires. On Debian,
# netavark is only a recommended package and is installed outside PATH.
need_podman() {
  need podman podman
  need runc runc
  need iptables iptables
  PATH=$PATH:/usr/lib/podman:/usr/libexec/podman:/usr/local/libexec/podman need netavark netavark
}

# need PROGRAM PACKAGE installs the Debian package if the program is missing.
need() { command -v "$1" >/dev/null || need_package "$2"; }

# need_package PACKAGE installs the Debian package if it is missing.
need_package() {
  # shellcheck disable=SC2016 # ${...} is dpkg-query's syntax
  [ "$(dpkg-query --show --showformat='${db:Status-Status}' "$1" 2>/dev/null)" != installed ] || return 0
  # A concurrent suite may be installing packages too.
  local install=(apt-get -o DPkg::Lock::Timeout=600 install -y -q --no-install-recommends "$1")
  "${install[@]}" >/dev/null 2>&1 || { apt-get update -q >/dev/null && "${install[@]}" >/dev/null; } ||
    { echo "could not install $1" >&2; exit 1; }
}
