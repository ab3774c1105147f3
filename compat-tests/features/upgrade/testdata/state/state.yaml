version: 1
topics:
  shop.orders: {partitions: 2, replicationFactor: 1, config: {retention.ms: 30d, max.message.bytes: 2MB}}
  shop.prices: {partitions: 1, config: {cleanup.policy: [compact]}}
  shop.payments: {partitions: 2}
  shop.events: {partitions: 1, config: {message.timestamp.type: LogAppendTime, compression.type: zstd}}
  shop.jobs: {partitions: 1}
  shop.empty: {partitions: 1}
  shop.validated: {partitions: 1, config: {confluent.value.schema.validation: true}}
acls:
  - {principal: "User:alice", allow: [read], topic: shop., group: shop., patternType: prefixed}
  - {principal: "User:alice", deny: [all], topic: shop.payments}
  - {principal: "User:bob", allow: [write, describe], transactionalId: "*", host: 192.0.2.7}
  - {principal: "User:bob", allow: [describe], cluster: true}
quotas:
  - {user: alice, producer_byte_rate: 10MB, request_percentage: 200}
  - {user: "<default>", clientId: reports, consumer_byte_rate: 1MiB}
  - {ip: 192.0.2.7, connection_creation_rate: 5}
users:
  alice: {password: open-sesame}
brokers:
  default: {log.retention.ms: 3d}
  1: {log.cleaner.backoff.ms: 20s}
groups:
  shop.workers: {share.auto.offset.reset: earliest}
schemas:
  <default>: {compatibility: BACKWARD_TRANSITIVE}
  shop.customer:
    file: schemas/customer.avsc
  shop.order:
    compatibility: FULL
    versions:
      - schema: '{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}'
      - schema: >-
          {"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"},
          {"name": "customer", "type": ["null", "shop.Customer"], "default": null}]}
        references: [{name: shop.Customer, subject: shop.customer}]
  shop.payment:
    type: protobuf
    schema: 'syntax = "proto3"; message Payment { int64 cents = 1; }'
  shop.price:
    type: json
    schema: '{"type": "number"}'
...
