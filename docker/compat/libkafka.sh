# The shell functions that Bitnami's Helm chart expects in the image.

info() { echo "INFO $*" >&2; }
warn() { echo "WARN $*" >&2; }
error() { echo "ERROR $*" >&2; }
debug() { :; }
is_boolean_yes() { [[ ${1,,} =~ ^(1|yes|true)$ ]]; }

# replace_in_file FILE REGEX REPLACEMENT rewrites the file in place, because it may be a mount point.
replace_in_file() {
  local text separator=$'\x1f'
  text=$(sed -E "s$separator$2$separator$3${separator}g" "$1") && printf '%s\n' "$text" >"$1"
}

# kafka_common_conf_set FILE NAME VALUE appends a property; the last occurrence takes precedence.
kafka_common_conf_set() { printf '\n%s=%s\n' "$2" "$3" >>"$1"; }
kafka_server_conf_set() { kafka_common_conf_set "${KAFKA_CONF_FILE:-/opt/kafka/config/server.properties}" "$@"; }

# retry_while COMMAND [ATTEMPTS] [SECONDS] repeats a command until it succeeds.
retry_while() {
  local attempt
  for ((attempt = 0; attempt < ${2:-12}; attempt++)); do
    $1 && return
    sleep "${3:-5}"
  done
  return 1
}
