import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Kafka, logLevel, Partitioners } from 'kafkajs'
import { useKafka } from 'minikafka/node-test'

// The code under test.
async function placeOrder(client, item) {
  const producer = client.producer({ createPartitioner: Partitioners.DefaultPartitioner })
  await producer.connect()
  await producer.send({ topic: 'orders', messages: [{ value: item }] })
  await producer.disconnect()
}

const kafka = useKafka({ topics: ['orders'] })

test('an order is published', async () => {
  const client = new Kafka({ brokers: kafka.brokers, logLevel: logLevel.WARN })
  await placeOrder(client, 'tea')

  const [record] = await kafka.awaitRecords('orders', 1)
  assert.equal(record.text, 'tea')
})
