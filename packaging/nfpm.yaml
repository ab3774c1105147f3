# nfpm configuration for the .deb and .rpm packages. build.sh stages the files and runs nfpm.
name: minikafka
arch: ${ARCH}
version: ${PACKAGE_VERSION}
section: net
priority: optional
maintainer: The Mini Kafka Authors
homepage: ${PROJECT_URL}
license: Apache-2.0
description: |-
  Kafka-compatible message broker
  Mini Kafka works with unmodified Apache Kafka clients and tools. It is a single
  static binary with low memory use and fast startup. It includes Apache Kafka's
  command-line tools (kafka-topics and others) and its own CLI.
contents:
  - { src: files, dst: /, type: tree }
  # This directory holds keys and passwords, so only root and the broker may read it.
  - { dst: /etc/minikafka, type: dir, file_info: { mode: 0750, group: minikafka } }
  - src: server.properties
    dst: /etc/minikafka/server.properties
    type: config|noreplace
    file_info: { mode: 0640, group: minikafka }
  - { dst: /var/lib/minikafka, type: dir, file_info: { mode: 0750, owner: minikafka, group: minikafka } }
  - { src: _minikafka, dst: /usr/share/zsh/vendor-completions/_minikafka, packager: deb }
  - { src: _minikafka, dst: /usr/share/zsh/site-functions/_minikafka, packager: rpm }
overrides:
  deb:
    recommends: [ca-certificates]
    scripts: { preinstall: preinstall, postinstall: deb/postinst, preremove: deb/prerm, postremove: deb/postrm }
  rpm:
    depends: [/usr/sbin/useradd]
    scripts: { preinstall: preinstall, postinstall: rpm/post, preremove: rpm/preun, postremove: rpm/postun }
deb:
  compression: xz
  predepends: [passwd]
rpm:
  compression: xz
  buildhost: localhost
