import assert from 'node:assert/strict'
import { beforeEach, test } from 'node:test'
import { Kafka, logLevel, Partitioners } from 'kafkajs'
import { useKafka } from 'minikafka/node-test' // Vitest and Jest: minikafka/vitest and minikafka/jest.

const kafka = useKafka({ topics: { orders: 1 } })
beforeEach(() => kafka.reset())

const client = () => new Kafka({ ...kafka.clientConfig, logLevel: logLevel.NOTHING })
const order = (value) => ({ topic: 'orders', messages: [{ value }] })
const texts = (records) => records.map((record) => record.text)

async function connectProducer(t, options) {
  const producer = client().producer({ createPartitioner: Partitioners.DefaultPartitioner, ...options })
  t.after(() => producer.disconnect())
  await producer.connect()
  return producer
}

// The application under test. It writes a bill for each order.
async function startBilling(t) {
  const producer = await connectProducer(t)
  const consumer = client().consumer({ groupId: 'billing', heartbeatInterval: 100, maxWaitTimeInMs: 100 })
  t.after(() => consumer.disconnect())
  await consumer.subscribe({ topic: 'orders', fromBeginning: true })
  await consumer.run({
    eachMessage: async ({ message: { key, value } }) => {
      await producer.send({ topic: 'bills', messages: [{ key, value }] })
    },
  })
}

test('an order is billed after a rebalance', async (t) => {
  await kafka.createTopic('bills')
  await startBilling(t)
  await kafka.awaitAssigned('billing')
  await kafka.rebalance('billing')
  await kafka.awaitAssigned('billing')

  await kafka.seed('orders', [{ key: '1', value: 'a pen' }])
  await kafka.awaitCaughtUp('billing')

  assert.deepEqual(texts(await kafka.records('bills')), ['a pen'])
})

test('an aborted transaction is invisible', async (t) => {
  const producer = await connectProducer(t, { transactionalId: 'shop', idempotent: true, maxInFlightRequests: 1 })
  const aborted = await producer.transaction()
  await aborted.send(order('a mistake'))
  await aborted.abort()
  const committed = await producer.transaction()
  await committed.send(order('a pen'))
  await committed.commit()

  assert.deepEqual(texts(await kafka.awaitRecords('orders', 1)), ['a pen'])
})

test('a producer retries after a leader change', async (t) => {
  const fault = await kafka.addFault({ api: 'Produce', topic: 'orders', error: 'NOT_LEADER_OR_FOLLOWER', times: 1 })
  const producer = await connectProducer(t)
  await producer.send(order('a pen'))

  assert.equal(await fault.fired(), 1)
  assert.deepEqual(texts(await kafka.records('orders')), ['a pen'])
})
