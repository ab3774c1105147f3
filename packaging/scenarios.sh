#!/usr/bin/env bash
# Usage: scenarios.sh SCENARIO
# Runs one installation scenario inside a container created by test.sh. /dist holds the artifacts
# under test and /next the packages of a later version.
set -euo pipefail

deb() {
  dpkg -i /dist/*_amd64.deb
  assert_stopped
  ! systemctl -q is-enabled minikafka || die "the package enabled the service"
  systemctl enable --now minikafka
  assert_started 1
  produce
  kafka-topics --bootstrap-server localhost:9092 --list | grep -x greetings
  man -w minikafka-consume

  change_configuration
  dpkg -i /next/*.deb </dev/null
  assert_started 2
  assert_upgraded

  dpkg --remove minikafka
  assert_stopped
  dpkg -i /next/*.deb
  systemctl start minikafka
  assert_started 3
  assert_upgraded

  # An upgrade must not start a service that the administrator stopped.
  systemctl stop minikafka
  dpkg -i /next/*.deb
  assert_stopped

  # An empty data directory stands for a volume that is not mounted.
  mv /var/lib/minikafka /var/lib/volume
  systemctl start minikafka
  ! minikafka health --wait 5s || die "the node started a new cluster"
  systemctl stop minikafka
  mv -T /var/lib/volume /var/lib/minikafka

  dpkg --purge minikafka
  ls -d /var/lib/minikafka/greetings-0
  for path in /etc/minikafka /var/lib/minikafka-state /etc/systemd/system/*/minikafka.service; do
    ! ls -d "$path" 2>/dev/null || die "purge left $path behind"
  done
}

rpm() {
  command rpm -i --nodeps /dist/*.x86_64.rpm # the dependencies are Debian packages, unknown to the rpm database
  systemctl start minikafka
  assert_started 1
  produce

  change_configuration
  command rpm -U --nodeps /next/*.rpm
  assert_started 2
  assert_upgraded

  command rpm -e minikafka
  assert_stopped
  ls -d /var/lib/minikafka/greetings-0
}

deb_secured() {
  dpkg -i /dist/*_amd64.deb
  systemctl start minikafka
  assert_started 1
  produce
  install_secured
  dpkg -i /next/*.deb </dev/null
  assert_secured
  [ "$(minikafka consume greetings -o value)" = hello ] || die "produced records are missing"
}

rpm_secured() {
  command rpm -i --nodeps /dist/*.x86_64.rpm
  install_secured
  command rpm -U --nodeps /next/*.rpm
  assert_secured
}

# install_secured runs the script of `generate server` on a host that has a package, twice.
install_secured() {
  minikafka generate server /root/prod --hosts localhost
  sh /root/prod/localhost/install.sh
  sh /root/prod/localhost/install.sh
  [ ! -e /etc/systemd/system/minikafka.service ] || die "the package's unit was overridden"
  minikafka generate server /root/other --hosts localhost
  ! sh /root/other/localhost/install.sh || die "another installation replaced the secrets"
  assert_secured
}

assert_secured() {
  minikafka cluster health --wait 1m || die "the secured server is not healthy"
  ! timeout 60 kcat -b localhost:9092 -L -m 2 >/dev/null 2>&1 || die "a client connected without a login"
}

# manual installs from the archive by running the commands in the systemd unit's header comment.
manual() {
  tar -xf /dist/*_linux_amd64.tar.gz -C /tmp
  install /tmp/minikafka_*/minikafka /usr/local/bin/
  minikafka generate systemd | sed -n 's/^#   //p' | bash -ex
  assert_started 1
  produce
}

arm64() {
  tar -xf /dist/*_linux_arm64.tar.gz -C /tmp
  dpkg-deb -x /dist/*_arm64.deb /tmp/deb
  cmp /tmp/minikafka_*/minikafka /tmp/deb/usr/bin/minikafka
  assert_round_trip qemu-aarch64 /tmp/minikafka_*/minikafka
  kill %1
  wait %1 || die "broker did not shut down cleanly"
}

# formats checks the executable format of the binaries that cannot be run here.
formats() {
  for archive in /dist/*_darwin_*.tar.gz; do tar -xf "$archive" -C /tmp; done
  unzip -q '/dist/*_windows_arm64.zip' -d /tmp
  file -b /tmp/*_darwin_amd64/minikafka | grep 'Mach-O 64-bit x86_64 executable'
  file -b /tmp/*_darwin_arm64/minikafka | grep 'Mach-O 64-bit arm64 executable'
  file -b /tmp/*_windows_arm64/minikafka.exe | grep -E 'PE32\+ executable .*(ARM64|Aarch64)'
}

die() {
  tail -n 30 /tmp/log 2>/dev/null || journalctl -u minikafka --no-pager -n 30
  echo "$*" >&2
  exit 1
}

# assert_started COUNT checks that the service is healthy and has started COUNT times since boot.
assert_started() {
  minikafka health --wait 10s || die "broker did not become ready"
  local times
  journalctl --sync
  times=$(journalctl -u minikafka --no-pager | grep -c msg=serving)
  [ "$times" = "$1" ] || die "service start count is $times, expected $1"
}

assert_stopped() {
  ! systemctl -q is-active minikafka || die "service is still running"
}

produce() { echo hello | kcat -b localhost:9092 -t greetings -P -X acks=all; }

change_configuration() { echo num.partitions=3 >>/etc/minikafka/server.properties; }

# assert_upgraded checks that the new version runs with the previous records and configuration.
assert_upgraded() {
  [ "$(kcat -b localhost:9092 -t greetings -C -e -q)" = hello ] || die "produced records are missing"
  minikafka config show num.partitions | grep -w 3 || die "the edited configuration was not preserved"
  journalctl -u minikafka --no-pager | grep msg=serving | tail -n 1 | grep version=99.0.0-test ||
    die "the old version is still running"
}

# assert_round_trip COMMAND... starts a broker with the command, then produces and consumes a
# record.
assert_round_trip() {
  "$@" --listen 127.0.0.1:9999 --http none --data-dir /tmp/data >/tmp/log 2>&1 &
  for _ in $(seq 300); do ! grep -q msg=serving /tmp/log || break; sleep 0.2; done
  echo hello | timeout 60 kcat -b 127.0.0.1:9999 -t greetings -P -X acks=all || die "produce failed"
  [ "$(timeout 60 kcat -b 127.0.0.1:9999 -t greetings -C -e -q)" = hello ] || die "produced records are missing"
}

"$1"
