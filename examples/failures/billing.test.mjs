import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Kafka, logLevel, Partitioners } from 'kafkajs'
import { useKafka } from 'minikafka/node-test'

// With BILLING=naive, the service does not recognize an order that it has billed, and the test fails.
const isNaive = process.env.BILLING === 'naive'

// The code under test. It writes a bill for each order, and returns a function that stops it.
async function startBilling(config) {
  const client = new Kafka({ ...config, logLevel: logLevel.NOTHING })
  const producer = client.producer({ createPartitioner: Partitioners.DefaultPartitioner })
  // A member learns of an eviction from its next heartbeat, which KafkaJS sends between two fetches.
  const consumer = client.consumer({ groupId: 'billing', heartbeatInterval: 100, maxWaitTimeInMs: 100 })
  const billed = new Set() // A real service keeps these keys in its database.
  await producer.connect()
  await consumer.subscribe({ topic: 'orders', fromBeginning: true })
  await consumer.run({
    eachMessage: async ({ message: { key, value } }) => {
      if (isNaive) billed.clear()
      if (!billed.has(key.toString())) {
        await producer.send({ topic: 'bills', messages: [{ key, value }] })
        billed.add(key.toString())
      }
    },
  })
  return async () => {
    await consumer.disconnect()
    await producer.disconnect()
  }
}

const kafka = useKafka({ topics: ['orders', 'bills'] })

test('a redelivered order is billed once', async (t) => {
  t.after(await startBilling(kafka.clientConfig))
  await kafka.seed('orders', [{ key: '1', value: 'a pen' }])
  await kafka.awaitCaughtUp('billing')

  await kafka.redeliver('billing', 'orders')
  await kafka.awaitCaughtUp('billing')

  const bills = await kafka.records('bills')
  assert.deepEqual(bills.map((bill) => bill.text), ['a pen'])
})
