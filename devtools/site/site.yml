# Zensical's configuration, in the format of mkdocs.yml. build.py expands the patterns in nav.
site_name: Mini Kafka
site_description: A message broker in one static binary that works with Apache Kafka's clients.
use_directory_urls: false
extra_css: [site.css]

# Do not set repo_url or a font: the theme would send requests to GitHub and Google.
theme:
  font: false
  features:
    - content.code.copy
    - content.tabs.link
    - navigation.footer
    - navigation.indexes
    - navigation.prune
    - navigation.sections
    - navigation.tabs
    - toc.follow
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
    - media: "(prefers-color-scheme: dark)"
      scheme: slate

markdown_extensions:
  - attr_list
  - toc: {permalink: true, toc_depth: 3}
  - pymdownx.blocks.tab: {alternate_style: true}

# Every page in docs must be listed. A pattern adds the pages that no earlier entry has added, in alphabetical order.
# A page's title is its first heading.
nav:
  - Home: README.md
  - Get started:
      - getting-started/quickstart.md
      - getting-started/install.md
      - getting-started/first-*.md
      - getting-started/troubleshooting.md
      - limitations.md
  - Develop:
      - Run locally:
          - guides/docker.md
          - guides/development.md
          - guides/scripts.md
          - guides/which-command.md
          - guides/recipes.md
          - guides/records.md
          - guides/dead-letters.md
          - guides/console.md
          - guides/connect-to-your-cluster.md
      - Test:
          - guides/test-fixtures.md
          - guides/testing-failures.md
          - guides/ci.md
      - Features:
          - guides/schema-registry.md
          - guides/share-groups.md
          - guides/streams-groups.md
          - guides/locks.md
          - guides/mirroring.md
          - guides/declarative-state.md
          - guides/config-providers.md
  - Learn:
      - How Kafka works: [learn/en/README.md, learn/en/*.md]
      - Build your own Mini Kafka: [learn/course/en/README.md, learn/course/en/*.md]
  - Operate:
      - Deploy:
          - operations/server.md
          - operations/deploy.md
          - operations/kubernetes.md
          - operations/configuration.md
          - operations/security.md
          - operations/migration.md
      - Maintain:
          - operations/monitoring.md
          - operations/runbook.md
          - operations/balancing.md
      - Recover:
          - operations/backup.md
          - operations/recovery.md
          - operations/fault-model.md
  - Reference:
      - reference/cli.md
      - reference/kafka-tools.md
      - reference/configs.md
      - reference/metrics.md
      - reference/*.md
      - compatibility-policy.md
      - performance.md
      - glossary.md
  - Internals:
      - architecture.md
      - Design:
          - design/README.md
          - design/storage.md
          - design/quorum.md
          - design/replication.md
          - design/recovery.md
          - design/groups.md
          - design/mirroring-and-backups.md
          - design/administration.md
          - design/security.md
          - design/test-kit.md
          - design/packaging.md
      - internals/node.md
      - internals/storage-format.md
      - internals/replica-recovery.md
      - internals/protocol-extensions.md
      - internals/extending.md
      - internals/testing.md
      - roadmap.md
      - releasing.md
  - 中文:
      - 入门:
          - getting-started/zh/quickstart*.md
          - getting-started/zh/install*.md
          - getting-started/zh/*.md
      - Kafka 是怎样工作的: [learn/zh/README.md, learn/zh/*.md]
      - 动手写一个 Mini Kafka: [learn/course/zh/README.md, learn/course/zh/*.md]
