# Shared by bench/run and compat-tests/chaos/run, which select an entry by name in a case statement.
# The entry's name is in $name, its arguments are in "$@", and the working directory is the root.
script=$(realpath "$0")
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit 1
export MINIKAFKA_TEST_BINARY=${MINIKAFKA_TEST_BINARY:-$PWD/bin/minikafka}
name=${1:-list}
shift || true

# compat_test ARGUMENT...: runs go test in the compat-tests module.
compat_test() { go test -C compat-tests -count=1 -v -timeout 4h "$@"; }

# list_entries prints the "name) ## description" lines of the script. It fails for an unknown name.
list_entries() {
  [ "$name" = list ] || echo "unknown name \"$name\"; choose one of:" >&2
  awk -F '[)] ## ' '/^[a-z-]+[)] ## / { printf "  %-20s %s\n", $1, $2 }' "$script"
  [ "$name" = list ]
}
