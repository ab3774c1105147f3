import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { mkdtemp, readdir, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { Kafka, logLevel } from 'kafkajs'
import { useKafka } from 'minikafka/node-test'

// With BILLING=naive, the service gives each bill a new ID, and the test fails.
const isNaive = process.env.BILLING === 'naive'

// The code under test. It stores a bill for each order in a directory, which stands for a table with a primary key.
// It returns a function that stops it.
async function startBilling(config, directory) {
  const client = new Kafka({ ...config, logLevel: logLevel.NOTHING })
  // A member learns of an eviction from its next heartbeat, which KafkaJS sends between two fetches.
  const consumer = client.consumer({ groupId: 'billing', heartbeatInterval: 100, maxWaitTimeInMs: 100 })
  await consumer.subscribe({ topic: 'orders', fromBeginning: true })
  await consumer.run({
    eachMessage: async ({ message: order }) => {
      const billId = isNaive ? randomUUID() : order.key.toString('hex')
      await writeFile(join(directory, billId), order.value, { flush: true })
    },
  })
  return () => consumer.disconnect()
}

const kafka = useKafka({ topics: ['orders'] })

test('an order is billed once after a failed commit', async (t) => {
  const bills = await mkdtemp(join(tmpdir(), 'bills-'))
  t.after(await startBilling(kafka.clientConfig, bills))
  t.after(() => rm(bills, { recursive: true }))
  await kafka.failCommit('billing')

  await kafka.seed('orders', [{ key: '1', value: 'a pen' }])
  await kafka.awaitCaughtUp('billing')

  assert.equal((await readdir(bills)).length, 1)
})
