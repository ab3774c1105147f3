import assert from 'node:assert/strict'
import { beforeEach, test } from 'node:test'
import { Kafka, logLevel, Partitioners } from 'kafkajs'
import { useKafka } from 'minikafka/node-test' // Vitest and Jest: minikafka/vitest and minikafka/jest.

const kafka = useKafka({ topics: { orders: 1 } })
beforeEach(() => kafka.reset())

const client = () => new Kafka({ brokers: kafka.brokers, logLevel: logLevel.NOTHING })
const order = (value) => ({ topic: 'orders', messages: [{ value }] })

async function connectProducer(t, options) {
  const producer = client().producer({ createPartitioner: Partitioners.DefaultPartitioner, ...options })
  t.after(() => producer.disconnect())
  await producer.connect()
  return producer
}

// Reads and commits records of the topic orders as a member of the group billing.
async function consume(count) {
  const consumer = client().consumer({ groupId: 'billing', maxWaitTimeInMs: 100 })
  const values = []
  try {
    await consumer.subscribe({ topic: 'orders', fromBeginning: true })
    await new Promise((resolve, reject) => {
      const eachMessage = async ({ message }) => {
        if (values.push(message.value.toString()) === count) resolve()
      }
      consumer.run({ eachMessage }).catch(reject)
    })
  } finally {
    await consumer.disconnect()
  }
  return values
}

test('a group resumes at its committed offset', async (t) => {
  const producer = await connectProducer(t)
  await producer.send(order('a pen'))
  assert.deepEqual(await consume(1), ['a pen'])
  await producer.send(order('a book'))
  assert.deepEqual(await consume(1), ['a book'])
})

test('an aborted transaction is invisible', async (t) => {
  const producer = await connectProducer(t, { transactionalId: 'shop', idempotent: true, maxInFlightRequests: 1 })
  const aborted = await producer.transaction()
  await aborted.send(order('a mistake'))
  await aborted.abort()
  const committed = await producer.transaction()
  await committed.send(order('a pen'))
  await committed.commit()

  assert.deepEqual(await consume(1), ['a pen'])
})

test('a producer retries after a leader change', async (t) => {
  const fault = await kafka.addFault({ api: 'Produce', topic: 'orders', error: 'NOT_LEADER_OR_FOLLOWER', times: 1 })
  const producer = await connectProducer(t)
  await producer.send(order('a pen'))

  assert.equal(await fault.fired(), 1)
  assert.deepEqual(await consume(1), ['a pen'])
})
